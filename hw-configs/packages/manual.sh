# Part of `build`: the manual, and the pages about design and performance to which it links.

# install-manual SHARE: the examples must be in SHARE/pollux already.
install-manual() {
    local share=$1 file
    # Where each file of the checkout lies below SHARE.
    local -A places=([hw-configs]=pollux/examples)
    for file in "$share"/pollux/examples/*; do places[hw-configs/${file##*/}]=pollux/examples/${file##*/}; done
    for file in hw-configs/{monitoring,compose,kubernetes,helm,helm/pollux}/*; do places[$file]=pollux/${file#*/}; done
    for file in hw-configs/bare-metal/*; do places[$file]=pollux/examples/${file#*/}; done
    for file in hw-configs/packages/{systemd/*.conf,udev/*}; do places[$file]=pollux/${file#*/*/}; done

    local manual=(controlplane/pollux/docs/*)
    local reference=(README.md {controlplane{,/backup,/client,/console,/tier},dataplane,nvme,perf{,/pgo}}/*.md
        tests/conformance/known-differences.txt hw-configs/packages/systemd/*.service)
    for file in "${manual[@]}"; do places[$file]=doc/pollux/manual/${file##*/}; done
    for file in "${reference[@]}"; do places[$file]=doc/pollux/reference/$file; done
    # The pages take seconds, and are the same in each kind.
    if [ ! -d "$work/pages" ]; then
        for file in "${manual[@]}" "${reference[@]}"; do
            install -D -m 644 "$file" "$work/pages/${places[$file]}"
            if [[ $file == *.md ]]; then packaged-page "$file" >"$work/pages/${places[$file]}"; fi
        done
    fi
    cp -r "$work/pages/doc" "$share"
}

# packaged-page PAGE: prints the page with links that fit `places`.
packaged-page() {
    local page=$1 line before rest backquotes
    # The text of a link may have brackets between backquotes.
    local link_pattern=$'\\[(([^][`]|`[^`]*`)+)\\]\\(([^) ]+)\\)'
    while IFS= read -r line; do
        backquotes=
        while [[ $line == *']('* && $line =~ $link_pattern ]]; do
            rest=${line#*"${BASH_REMATCH[0]}"}
            before=${line%%"${BASH_REMATCH[0]}"*}
            backquotes+=${before//[^\`]/}
            printf %s "$before"
            # Code may look like a link, as a rule for the names of Kerberos does.
            if ((${#backquotes} % 2)); then
                printf %s "${BASH_REMATCH[0]}"
            else
                packaged-link "$page" "${BASH_REMATCH[1]}" "${BASH_REMATCH[3]}"
            fi
            line=$rest
        done
        printf '%s\n' "$line"
    done <"$1"
}

# packaged-link PAGE TEXT ADDRESS: prints the link. If the package lacks its file, prints the text and the file's path.
packaged-link() {
    local page=$1 text=$2 address=$3
    local path=${address%%#*} folder=/$page
    local section=${address#"$path"}
    if [[ ! $path || $path == https://* ]]; then
        printf '[%s](%s)' "$text" "$address"
        return
    fi
    folder=${folder%/*}
    while [[ $path/ == ../* ]]; do
        folder=${folder%/*}
        path=${path:3}
    done
    path=$folder${path:+/$path}
    path=${path#/}
    if [[ ${places[$path]-} ]]; then
        relative-link "${places[$page]}" "$text" "${places[$path]}$section"
    elif [[ /$path == */"${text//\`/}" ]]; then
        printf %s "\`$path\`"
    else
        printf %s "$text (\`$path\` in the sources)"
    fi
}

# relative-link FROM TEXT TO: prints a link between two places. A call of realpath for each link would take seconds.
relative-link() {
    local folder=/${1%/*} target=/$3 up=
    while [[ $target != "$folder"/* ]]; do
        folder=${folder%/*}
        up+=../
    done
    printf '[%s](%s)' "$2" "$up${target#"$folder"/}"
}
