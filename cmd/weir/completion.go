package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"weir/cmd/weir/internal/cli"
)

// completionCommand prints the completion script of a shell.
func completionCommand(_ context.Context, in cli.Invocation) error {
	words, err := cli.ParsePrinter(in, "weir completion bash|zsh|fish", "Prints the completion script of a shell, for example:\n\n"+
		"  source <(weir completion bash)\n  weir completion fish > ~/.config/fish/completions/weir.fish")
	if err != nil {
		return err
	}
	write := map[string]func(io.Writer, []cli.Manual){"bash": bashCompletion, "zsh": zshCompletion, "fish": fishCompletion}[words[0]]
	if write == nil {
		return fmt.Errorf("there is no completion for %s (%w)", words[0], cli.ErrUsage)
	}
	write(in.Stdout, manuals())
	return nil
}

// bashCompletion falls back to file names.
func bashCompletion(w io.Writer, all []cli.Manual) {
	fmt.Fprintf(w, `# bash completion for weir
_weir() {
	local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD-1]} command= choices=
	if [[ $COMP_CWORD -gt 1 && %s == *" ${COMP_WORDS[1]} "* ]]; then command=${COMP_WORDS[1]}; fi
	case "$command $before" in
`, quoted(" "+commandNames(" ")+" "))
	for _, m := range all {
		for _, o := range m.Options {
			if o.Value != "" {
				fmt.Fprintf(w, "\t%s) choices=%s ;;\n", quoted(m.Command+" -"+o.Name), quoted(strings.Join(o.Choices(), " ")))
			}
		}
	}
	fmt.Fprint(w, "\t*) case $command in\n")
	for _, m := range all {
		fmt.Fprintf(w, "\t\t%s) choices=%s ;;\n", quoted(m.Command), quoted(strings.Join(m.Words(), " ")))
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
func zshCompletion(w io.Writer, all []cli.Manual) {
	fmt.Fprint(w, "#compdef weir\n_weir() {\n\tlocal -a commands flags\n\tcommands=(\n")
	for _, m := range all[1:] {
		fmt.Fprintf(w, "\t\t%s\n", quoted(m.Command+":"+cli.Brief(m.Text[0])))
	}
	fmt.Fprint(w, "\t)\n\tif (( CURRENT == 2 )) && [[ $words[2] != -* ]]; then\n\t\t_describe command commands\n\t\treturn\n\tfi\n\tcase $words[2] in\n")
	for _, m := range append(all[1:len(all):len(all)], all[0]) { // the edge comes last: its pattern matches everything
		pattern, shift := m.Command, "shift words; (( CURRENT-- )); "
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
func zshSpecs(m cli.Manual) (specs []string) {
	if words := m.Words(); len(m.Options) == 0 && words != nil {
		return []string{":word:(" + strings.Join(words, " ") + ")"}
	}
	escape := strings.NewReplacer(`\`, `\\`, "[", `\[`, "]", `\]`, ":", `\:`).Replace
	for _, o := range m.Options {
		spec := "*-" + o.Name + "[" + escape(cli.Brief(o.Text)) + "]"
		switch {
		case o.Choices() != nil:
			spec += ":word:(" + strings.Join(o.Choices(), " ") + ")"
		case o.Value != "":
			spec += ":" + escape(o.Value) + ":_files"
		}
		specs = append(specs, spec)
	}
	return append(specs, "*:file:_files")
}

func fishCompletion(w io.Writer, all []cli.Manual) {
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
		fmt.Fprintf(w, "complete -c weir -n __fish_is_first_token -f -a %s -d %s\n", m.Command, quoted(cli.Brief(m.Text[0])))
	}
	for _, m := range all {
		is := quoted("__weir_is edge")
		if m.Command != "" {
			is = quoted("__weir_is " + m.Command)
		}
		if len(m.Options) == 0 {
			fmt.Fprintf(w, "complete -c weir -n %s -f -a %s\n", is, quoted(strings.Join(m.Words(), " "))) // no files either
		}
		for _, o := range m.Options {
			fmt.Fprintf(w, "complete -c weir -n %s -o %s -d %s%s\n", is, o.Name, quoted(cli.Brief(o.Text)), fishValue(o))
		}
	}
}

// fishValue describes the value of a flag.
func fishValue(o cli.Option) string {
	switch {
	case o.Choices() != nil:
		return " -x -a " + quoted(strings.Join(o.Choices(), " "))
	case o.Value != "":
		return " -r"
	}
	return ""
}

// quoted quotes a word for all three shells.
func quoted(s string) string {
	return "'" + strings.ReplaceAll(s, "'", `'"'"'`) + "'"
}
