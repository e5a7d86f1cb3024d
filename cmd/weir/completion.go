package main

import (
	"context"
	"fmt"
	"io"
	"strings"
)

// completionCommand prints the completion script of a shell.
func completionCommand(_ context.Context, in invocation) error {
	words, err := parsePrinter(in, "weir completion bash|zsh|fish", "Prints the completion script of a shell, for example:\n\n"+
		"  source <(weir completion bash)\n  weir completion fish > ~/.config/fish/completions/weir.fish")
	if err != nil {
		return err
	}
	write := map[string]func(io.Writer, []manual){"bash": bashCompletion, "zsh": zshCompletion, "fish": fishCompletion}[words[0]]
	if write == nil {
		return fmt.Errorf("there is no completion for %s (%w)", words[0], errUsage)
	}
	write(in.stdout, manuals())
	return nil
}

// bashCompletion falls back to file names.
func bashCompletion(w io.Writer, all []manual) {
	fmt.Fprintf(w, `# bash completion for weir
_weir() {
	local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD-1]} command= choices=
	if [[ $COMP_CWORD -gt 1 && %s == *" ${COMP_WORDS[1]} "* ]]; then command=${COMP_WORDS[1]}; fi
	case "$command $before" in
`, quoted(" "+commandNames(" ")+" "))
	for _, m := range all {
		for _, o := range m.options {
			if o.value != "" {
				fmt.Fprintf(w, "\t%s) choices=%s ;;\n", quoted(m.command+" -"+o.name), quoted(strings.Join(o.choices(), " ")))
			}
		}
	}
	fmt.Fprint(w, "\t*) case $command in\n")
	for _, m := range all {
		fmt.Fprintf(w, "\t\t%s) choices=%s ;;\n", quoted(m.command), quoted(strings.Join(m.words(), " ")))
	}
	fmt.Fprintf(w, `	esac ;;
	esac
	if [[ $COMP_CWORD -eq 1 ]]; then choices+=%s; fi
	COMPREPLY=($(compgen -W "$choices" -- "$word"))
}
complete -o default -F _weir weir
`, quoted(" "+commandNames(" ")))
}

// zshCompletion works from a folder of $fpath as well as when it is sourced.
func zshCompletion(w io.Writer, all []manual) {
	fmt.Fprint(w, "#compdef weir\n_weir() {\n\tlocal -a commands flags\n\tcommands=(\n")
	for _, m := range all[1:] {
		fmt.Fprintf(w, "\t\t%s\n", quoted(m.command+":"+brief(m.text[0])))
	}
	fmt.Fprint(w, "\t)\n\tif (( CURRENT == 2 )) && [[ $words[2] != -* ]]; then\n\t\t_describe command commands\n\t\treturn\n\tfi\n\tcase $words[2] in\n")
	for _, m := range append(all[1:len(all):len(all)], all[0]) { // the edge comes last: its pattern matches everything
		pattern, shift := m.command, "shift words; (( CURRENT-- )); "
		if pattern == "" {
			pattern, shift = "*", ""
		}
		fmt.Fprintf(w, "\t%s) %sflags=(\n", pattern, shift)
		for _, spec := range zshSpecs(m) {
			fmt.Fprintf(w, "\t\t%s\n", quoted(spec))
		}
		fmt.Fprint(w, "\t) ;;\n")
	}
	fmt.Fprint(w, "\tesac\n\t_arguments $flags\n}\nif [[ $funcstack[1] == _weir ]]; then _weir \"$@\"; else compdef _weir weir; fi\n")
}

// zshSpecs are a command's arguments for zsh's _arguments.
func zshSpecs(m manual) (specs []string) {
	if words := m.words(); len(m.options) == 0 && words != nil {
		return []string{":word:(" + strings.Join(words, " ") + ")"}
	}
	escape := strings.NewReplacer(`\`, `\\`, "[", `\[`, "]", `\]`, ":", `\:`).Replace
	for _, o := range m.options {
		spec := "*-" + o.name + "[" + escape(brief(o.text)) + "]"
		switch {
		case o.choices() != nil:
			spec += ":word:(" + strings.Join(o.choices(), " ") + ")"
		case o.value != "":
			spec += ":" + escape(o.value) + ":_files"
		}
		specs = append(specs, spec)
	}
	return append(specs, "*:file:_files")
}

func fishCompletion(w io.Writer, all []manual) {
	fmt.Fprintf(w, `# fish completion for weir
function __weir_is
	set -l words (commandline -opc)
	set -l command edge
	if contains -- "$words[2]" %s
		set command $words[2]
	end
	test $command = $argv[1]
end
`, commandNames(" "))
	for _, m := range all[1:] {
		fmt.Fprintf(w, "complete -c weir -n __fish_is_first_token -f -a %s -d %s\n", m.command, quoted(brief(m.text[0])))
	}
	for _, m := range all {
		is := quoted("__weir_is edge")
		if m.command != "" {
			is = quoted("__weir_is " + m.command)
		}
		if len(m.options) == 0 {
			fmt.Fprintf(w, "complete -c weir -n %s -f -a %s\n", is, quoted(strings.Join(m.words(), " "))) // no files either
		}
		for _, o := range m.options {
			fmt.Fprintf(w, "complete -c weir -n %s -o %s -d %s%s\n", is, o.name, quoted(brief(o.text)), fishValue(o))
		}
	}
}

// fishValue describes the value of a flag.
func fishValue(o option) string {
	switch {
	case o.choices() != nil:
		return " -x -a " + quoted(strings.Join(o.choices(), " "))
	case o.value != "":
		return " -r"
	}
	return ""
}

// quoted quotes a word for all three shells.
func quoted(s string) string {
	return "'" + strings.ReplaceAll(s, "'", `'"'"'`) + "'"
}
