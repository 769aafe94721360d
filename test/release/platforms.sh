#!/bin/sh
# platforms.sh
#	Builds pg_quorum without warnings for other platforms, and tests each build.
#
# The compilers, glibc, kernel headers and PostgreSQL of the x86-64 platforms come from conda-forge; the running kernel is
# that of this host.  They run "make check".  arm64 is cross-compiled against Debian's packages, and runs the unit tests,
# the scenarios and a failover under QEMU.  Tools and objects are kept, so a second run compiles only what has changed.
#
# usage, as root: [ROOTS=directory] [JOBS=2] platforms.sh [--install-only] rhel8|rhel9|clang|gcc|arm64 ...
set -eu
cd "$(dirname "$0")/../.."
unset MAKEFLAGS PG_CONFIG
umask 022

roots=${ROOTS:-/var/cache/pg_quorum-platforms}
hardening='-fstack-protector-strong -fstack-clash-protection -fcf-protection -Werror=format-security'
red_hat="$hardening -fexceptions -fasynchronous-unwind-tables"

fail() { echo "platforms: $*" >&2; exit 1; }

# Set $packages, $compiler and $flags for $platform.  clang gets the flags of Ubuntu, and gcc those of Fedora.
# RHEL has its own versions of GCC and glibc, and each platform covers another supported release of PostgreSQL.
describe_platform()
{
	compiler=x86_64-conda-linux-gnu-gcc
	case $platform in
		rhel8)
			packages='gcc_impl_linux-64=8.5 sysroot_linux-64=2.28 postgresql=15'
			flags="$red_hat -Wp,-U_FORTIFY_SOURCE,-D_FORTIFY_SOURCE=2" ;;
		rhel9)
			packages='gcc_impl_linux-64=11 sysroot_linux-64=2.34 postgresql=17'
			flags="$red_hat -flto=1 -Wp,-U_FORTIFY_SOURCE,-D_FORTIFY_SOURCE=2" ;;
		clang)
			# LTO needs the same version of clang and lld, and conda-forge has no later lld.
			packages='clang=22 lld=22 sysroot_linux-64>=2.39 postgresql=16'
			compiler=clang
			flags="$hardening -flto -fno-omit-frame-pointer -Wp,-U_FORTIFY_SOURCE,-D_FORTIFY_SOURCE=3" ;;
		gcc)
			packages='gcc_impl_linux-64 sysroot_linux-64>=2.39 postgresql=18'
			flags="$red_hat -flto=1 -ffat-lto-objects -fno-omit-frame-pointer -Wp,-U_FORTIFY_SOURCE,-D_FORTIFY_SOURCE=3" ;;
		arm64)
			compiler=aarch64-linux-gnu-gcc
			flags="-idirafter $tools/usr/include -idirafter $tools/usr/include/aarch64-linux-gnu" ;;
		*) fail "there is no platform \"$platform\"" ;;
	esac
}

# Bring the copy of the working tree up to date, and leave the times of unchanged files alone.
copy_sources()
{
	control/sources.sh >"$root/sources.new"
	touch "$root/sources"
	mkdir -p "$root/build"
	grep -vxFf "$root/sources.new" "$root/sources" | while read -r file; do rm -f "$root/build/$file"; done
	mv "$root/sources.new" "$root/sources"
	while read -r file; do
		cmp -s "$file" "$root/build/$file" || cp --parents "$file" "$root/build"
	done <"$root/sources"
}

# ---- x86-64 -------------------------------------------------------------------------------

install_conda()
{
	command -v micromamba >/dev/null || { echo "skipped - $platform needs micromamba"; exit 0; }
	# shellcheck disable=SC2086
	micromamba create -y -q -p "$tools" -c conda-forge $packages patchelf

	# That PostgreSQL was configured with other headers and another compiler.
	echo '#include <locale.h>' >"$tools/include/xlocale.h"
	global=$tools/lib/pgxs/src/Makefile.global
	sed -n 's/^CFLAGS = //p' "$global" | tr ' ' '\n' | grep '^-W' | while read -r option; do
		"$tools/bin/$compiler" -Werror -Wall "$option" -fsyntax-only -x c /dev/null 2>/dev/null || sed -i "s/ $option / /" "$global"
	done
	[ "$compiler" != clang ] || echo 'LDFLAGS += -fuse-ld=lld' >>"$global"

	# The server and our programs run with the platform's glibc, which may be newer than the host's.
	glibc=$tools/x86_64-conda-linux-gnu/sysroot/lib64
	echo "LDFLAGS_EX += -Wl,--dynamic-linker=$glibc/ld-linux-x86-64.so.2,-rpath,$glibc" >>"$global"
	"$tools/bin/patchelf" --set-interpreter "$glibc/ld-linux-x86-64.so.2" --force-rpath --set-rpath "$glibc:$tools/lib" \
		--output "$root/postgres" "$tools/bin/postgres"
	install "$root/postgres" "$tools/bin"
}

# A copy of conda-forge's PostgreSQL loads its extensions from the original, so pg_quorum is installed there first.
test_conda()
{
	LD_RUN_PATH=$tools/lib make -s -C "$root/build" CC=gcc PG_CONFIG="$tools/bin/pg_config" build/drill/writer
	PATH=$tools/bin:$PATH
	"$compiler" --version | head -1
	set -- make -s -C "$root/build" WERROR=1 CC="$compiler" COPT="$flags"
	"$@" -k -j"${JOBS:-2}" install
	"$@" check
}

# ---- ARM64 --------------------------------------------------------------------------------

# Run apt-get with package lists of its own, as on an ARM64 system on which nothing is installed.
apt_arm64()
{
	apt-get -qq -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o APT::Sandbox::User=root -o Dir::State="$root/apt" \
		-o Dir::State::Status="$root/apt/status" -o Dir::Cache="$root/apt" "$@"
}

# Only the cross compiler is installed on the host.  The package of QEMU would register itself for all processes.
install_arm64()
{
	major=$(apt-cache depends postgresql | sed -n 's/.*Depends: postgresql-\([0-9]*\)$/\1/p')
	apt-get -qq -o DPkg::Lock::Timeout=600 install --no-install-recommends gcc-aarch64-linux-gnu libc6-dev-arm64-cross
	mkdir -p "$root/apt/lists/partial" "$root/apt/archives/partial"
	touch "$root/apt/status"
	apt_arm64 update
	apt_arm64 install --download-only --no-install-recommends "postgresql-$major" libpq-dev libssl-dev libzstd-dev krb5-multidev
	(cd "$root/apt/archives" && apt_arm64 download "postgresql-server-dev-$major" libkrb5-dev &&
		apt-get -qq -o APT::Sandbox::User=root download qemu-user-static)
	rm -f "$root"/apt/archives/libc6-dev_*.deb # its linker scripts have absolute paths, and the compiler has its own
	for package in "$root"/apt/archives/*.deb; do dpkg-deb -x "$package" "$tools"; done

	# QEMU prefers a file below $tools to that of the host.
	rm -rf "$root/apt" "${tools:?}/etc" "${tools:?}/var"
}

# emulated COMMAND...: run a command as an ordinary user of a namespace in which ARM64 programs start through QEMU.
# A private binfmt_misc needs Linux 6.7.  The pattern is the field e_machine of the ELF header.
emulated()
{
	# shellcheck disable=SC2016
	QEMU_LD_PREFIX=$tools unshare --map-root-user --mount sh -ec '
		mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
		printf %s ":arm64:M:18:\xb7\x00::$QEMU_LD_PREFIX/usr/bin/qemu-aarch64-static:F" >/proc/sys/fs/binfmt_misc/register
		exec unshare --map-user=nobody --map-group=nogroup "$@"' sh "$@"
}

test_arm64()
{
	emulated true || { echo 'skipped - arm64 needs binfmt_misc in a user namespace'; exit 0; }
	"$compiler" --version | head -1
	libraries="-L$tools/usr/lib/aarch64-linux-gnu -Wl,-rpath-link,$tools/usr/lib/aarch64-linux-gnu:$tools/lib/aarch64-linux-gnu"
	set -- emulated make -s -C "$root/build" WERROR=1 CC="$compiler $flags $libraries" COPT=-g0 \
		PG_CONFIG="$(echo "$tools"/usr/lib/postgresql/*/bin/pg_config)"
	"$@" -k -j"${JOBS:-2}" all writer quick-build
	"$@" unit scenarios drill-run ROUNDS=1
}

install_only=
[ "${1:-}" != --install-only ] || { install_only=1; shift; }
[ $# -gt 0 ] || fail 'name a platform: rhel8, rhel9, clang, gcc or arm64'
for platform; do
	root=$roots/$platform tools=$roots/$platform/tools kind=conda
	[ "$platform" != arm64 ] || kind=arm64
	describe_platform
	if [ ! -e "$root/complete" ]; then
		rm -rf "$root"
		mkdir -p "$root"
		"install_$kind"
		touch "$root/complete"
	fi
	[ -z "$install_only" ] || continue
	copy_sources
	("test_$kind")
done
