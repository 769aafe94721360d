#!/bin/sh
# newer.sh
#	Makes the installed PostgreSQL appear as the next major release too, on a host of run.pl.
#
# pg_upgrade accepts two installations of the same release, so only the version that "postgres" reports has to differ.
# "make releases RELEASES=15+18" upgrades between real releases.
set -eu
[ -e /etc/pg_quorum-host ] || { echo "newer.sh: this is not a host of run.pl" >&2; exit 1; }
old=$(pg_config --bindir) new=/usr/lib/postgresql/$NEWER/bin

rm -rf "$new"
mkdir -p "$new"
ln -s "$old"/* "$new"
rm "$new/postgres"
cat >"$new/postgres" <<END
#!/bin/sh
[ "\$1" != --version ] || { echo "postgres (PostgreSQL) $NEWER.1"; exit; }
exec $old/postgres "\$@"
END
chmod 755 "$new/postgres"
