#!/bin/sh
# apt-get.sh
#	Replaces apt-get on hosts without a network.  Succeeds if the requested packages are already installed.
for word; do
	case $word in
		-*) ;;
		update) exit 0 ;;
		install) ;;
		*) dpkg-query --show "$word" || exit 1 ;;
	esac
done
