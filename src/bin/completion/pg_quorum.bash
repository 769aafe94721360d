# shellcheck shell=bash
# bash completion for pg_quorum.  The words come from the installed program, so they always match its version.

_pg_quorum()
{
	local program=${COMP_WORDS[0]} current=${COMP_WORDS[COMP_CWORD]} words

	if [ "$COMP_CWORD" = 1 ] || [ "$COMP_CWORD:${COMP_WORDS[1]}" = 2:help ]; then
		words="$("$program" --help 2>/dev/null | sed -n 's/^  \([a-z][a-z-]*\)  .*/\1/p') --help --version"
	elif [[ $current == -* ]]; then
		words=$("$program" "${COMP_WORDS[1]}" --list-options 2>/dev/null)
	fi

	# Without a match, bash completes file names.
	mapfile -t COMPREPLY < <(compgen -W "${words:-}" -- "$current")
	[[ ${COMPREPLY[0]:-} != *= ]] || compopt -o nospace 2>/dev/null
}

complete -o default -F _pg_quorum pg_quorum
