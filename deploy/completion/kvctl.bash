# Completion of kvctl for bash, with the package bash-completion: kvctl supplies the candidates.
# Without a package: source this file in ~/.bashrc.
_kvctl() {
    # shellcheck disable=SC2034 # _init_completion sets all four.
    local cur prev words cword
    # Keys often have colons, at which bash splits words.
    _init_completion -n : || return
    mapfile -t COMPREPLY < <("$1" complete -- "${words[@]:1:cword}" 2>/dev/null)
    __ltrim_colon_completions "$cur"
}
# Fall back to file names if kvctl has no candidates.
complete -o default -F _kvctl kvctl
