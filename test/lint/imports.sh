#!/bin/sh
# imports.sh
#	  Checks that every supported minor release of PostgreSQL has the symbols that we use from its static libraries.
#
# Minor releases add functions to libpgport, libpgcommon and libpgfeutils.  Code that calls one of them fails to build
# or load on an older release.  Before you add a symbol to the lists below, find it in the oldest minor release of
# each major version that compat.h accepts.  Needs a finished build, and prints TAP.
set -u
cd "$(dirname "$0")/../.." || exit 1
LC_ALL=C
export LC_ALL

pg_config=${PG_CONFIG:-pg_config}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# An object without a source is left over from a build before its file moved.
find src build/frontend build/bin -name '*.o' | while read -r object; do
	case $object in
		src/*) source=$object ;;
		build/frontend/*) source=src/${object#build/frontend/} ;;
		*) source=src/${object#build/} ;;
	esac
	[ ! -e "${source%.o}.c" ] || echo "$object"
done | xargs nm >"$work/names"
awk '$2 ~ /^[A-Z]$/ { own[$3] } $1 == "U" { from[$2] } END { for (name in from) if (!(name in own)) print name }' "$work/names" |
	sort -u >"$work/wanted"

count=0
failed=0

# check <library> <allowed symbols>
check()
{
	count=$((count + 1))
	for directory in "$("$pg_config" --pkglibdir)" "$("$pg_config" --libdir)"; do
		[ ! -e "$directory/$1.a" ] || nm --defined-only "$directory/$1.a" 2>/dev/null
	done | awk '$2 ~ /^[A-Z]$/ { print $3 }' | sort -u >"$work/has"
	unknown=$(comm -12 "$work/wanted" "$work/has" | grep -vxE "$(echo $2 | tr ' ' '|')")
	if [ ! -s "$work/wanted" ] || [ ! -s "$work/has" ]; then
		unknown="nothing was built, or $1.a is missing"
	fi
	if [ -z "$unknown" ]; then
		echo "ok $count - every minor release has what is used of $1"
	else
		failed=1
		echo "not ok $count - every minor release has what is used of $1"
		echo "$unknown" | sed 's/^/#   /'
	fi
}

check libpgport '
	canonicalize_path escape_single_quotes_ascii first_dir_separator get_home_path get_parent_directory get_pkglib_path
	get_progname last_dir_separator path_is_prefix_of_path path_is_relative_and_below_cwd pg_check_dir pg_comp_crc32c pg_fprintf pg_mkdir_p pg_printf pg_qsort pg_qsort_strcmp pg_set_noblock pg_snprintf pg_sprintf
	pg_strcasecmp pg_strerror pg_strncasecmp pg_strong_random pg_tolower pg_usleep pg_vprintf pg_vsnprintf
	pg_popcount64 strlcat strlcpy'

# Only the extension calls add_size and mul_size, and the server always provides them.
check libpgcommon '
	fsync_fname pg_str_endswith pgfnames_cleanup rmtree wait_result_to_str
	GetDatabasePath add_size mul_size BuildRestoreCommand __pg_log_level appendBinaryStringInfo appendStringInfo appendStringInfoChar appendStringInfoString
	durable_rename enlargeStringInfo find_my_exec forkNames fsync_parent_path get_controlfile get_user_name get_user_name_or_exit hash_bytes hash_bytes_extended initStringInfo palloc palloc0 pfree repalloc
	pg_b64_dec_len pg_b64_decode pg_b64_enc_len pg_b64_encode pg_dir_create_mode pg_file_create_mode
	pg_free pg_freeaddrinfo_all pg_get_line pg_get_line_buf pg_getaddrinfo_all pg_getnameinfo_all
	pg_global_prng_state pg_hmac_create pg_hmac_final pg_hmac_free pg_hmac_init pg_hmac_update
	pg_log_generic pg_log_generic_v pg_logging_increase_verbosity pg_logging_init pg_logging_set_level pg_malloc pg_malloc0 pg_prng_double
	pg_prng_seed_check pg_realloc pg_strdup pg_strip_crlf pnstrdup psprintf pstrdup resetStringInfo set_pglocale_pgservice
	hash_bytes_uint32 makeStringInfo pg_clean_ascii pg_encoding_verifymbchar pg_is_ascii pgfnames simple_prompt string_hash update_controlfile'

# Only the extension calls SplitGUCList, and the server always provides it.
check libpgfeutils '
	CancelRequested ResetCancelConn SetCancelConn SplitGUCList appendShellString appendStringLiteralConn
	setup_cancel_handler simple_string_list_append'

# Check the extension's server symbols against an older minor release ("make older").  An inline function in the
# server headers can call a new function that our sources never name.
for older in older build/older; do
	[ -x "$older/bin/postgres" ] || continue
	count=$((count + 1))
	nm -D --defined-only "$older/bin/postgres" | awk '{ print $3 }' | sort -u >"$work/older"
	nm -D --defined-only "$("$pg_config" --bindir)/postgres" | awk '{ print $3 }' | sort -u >"$work/newer"
	nm -D --undefined-only pg_quorum.so | awk '$1 == "U" { print $2 }' | sort -u >"$work/wanted"
	unknown=$(comm -12 "$work/wanted" "$work/newer" | comm -23 - "$work/older")
	if [ ! -s "$work/older" ] || [ ! -s "$work/newer" ] || [ ! -s "$work/wanted" ]; then
		unknown="nothing was built, or there is no server"
	fi
	if [ -z "$unknown" ]; then
		echo "ok $count - an older minor release has what the library uses of the server"
	else
		failed=1
		echo "not ok $count - an older minor release has what the library uses of the server"
		echo "$unknown" | sed 's/^/#   /'
	fi
	break
done

echo "1..$count"
exit $failed
