#!/bin/sh
# openssl.sh
#	Builds the library and the programs with other versions of OpenSSL, from conda-forge, and runs the tests of TLS
#	and of the keys with them.
#
# usage: openssl.sh [VERSION...]		the default is the oldest supported version and the newest
set -eu
cd "$(dirname "$0")/../.."
[ $# -gt 0 ] || set -- 1.1.1 '*'
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

for version; do
	rm -rf "$work/openssl" "$work/build"
	micromamba create -y -q -p "$work/openssl" -c conda-forge "openssl=$version"
	"$work/openssl/bin/openssl" version
	mkdir "$work/build"
	git ls-files -z | xargs -0 cp --parents -t "$work/build"

	# The libraries are named by their paths, because PostgreSQL's flags make the linker search the system's directory first.
	CPATH=$work/openssl/include LD_RUN_PATH=$work/openssl/lib \
		make -s -C "$work/build" -j2 WERROR=1 OPENSSL_LIBS="$work/openssl/lib/libssl.so $work/openssl/lib/libcrypto.so" \
		all fuzz-check TARGET=tls RUNS=500 FUZZ_CHECKS=build/fuzz/check/fuzz_tls
done
