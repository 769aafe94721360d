#!/bin/sh
# apt-get.sh
#	On a host without a network: is there what a page wants to install?
for word; do
	case $word in
		-*) ;;
		update) exit 0 ;;
		install) ;;
		*) dpkg-query --show "$word" || exit 1 ;;
	esac
done
