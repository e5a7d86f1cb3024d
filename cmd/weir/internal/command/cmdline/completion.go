package cmdline

import (
	"context"
	"fmt"
	"io"
	"strings"

	"weir/cmd/weir/internal/cli"
)

// completionCommand runs weir completion.
func completionCommand(_ context.Context, in cli.CommandInvocation) error {
	words, err := cli.ParseOperands(in, "weir completion bash|zsh|fish",
		"Prints the completion script of a shell, for example:\n\n"+
			"  source <(weir completion bash)\n  weir completion fish > ~/.config/fish/completions/weir.fish")
	if err != nil {
		return err
	}
	write := map[string]func(io.Writer, []cli.CommandHelp){
		"bash": bashCompletion, "zsh": zshCompletion, "fish": fishCompletion,
	}[words[0]]
	if write == nil {
		return fmt.Errorf("unsupported shell %s (%w)", words[0], cli.ErrUsage)
	}
	write(in.Stdout, allHelp(in.CustomModes))
	return nil
}

// bashCompletion writes the completion script for bash, which falls back to file names.
func bashCompletion(w io.Writer, all []cli.CommandHelp) {
	fmt.Fprintf(w, `# bash completion for weir
_weir() {
	local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD-1]} command= choices=
	if [[ $COMP_CWORD -gt 1 && %s == *" ${COMP_WORDS[1]} "* ]]; then command=${COMP_WORDS[1]}; fi
	case "$command $before" in
`, shellQuote(" "+commandNames(" ")+" "))
	for _, m := range all {
		for _, o := range m.Options {
			if o.Value != "" {
				fmt.Fprintf(w, "\t%s) choices=%s ;;\n", shellQuote(m.Command+" -"+o.Name),
					shellQuote(strings.Join(o.Choices(), " ")))
			}
		}
	}
	fmt.Fprint(w, "\t*) case $command in\n")
	for _, m := range all {
		fmt.Fprintf(w, "\t\t%s) choices=%s ;;\n", shellQuote(m.Command), shellQuote(strings.Join(m.Completions(), " ")))
	}
	fmt.Fprintf(w, `	esac ;;
	esac
	if [[ $COMP_CWORD -eq 1 ]]; then choices+=%s; fi
	COMPREPLY=($(compgen -W "$choices" -- "$word"))
}
complete -o default -F _weir weir
`, shellQuote(" "+commandNames(" ")))
}

// zshCompletion writes the completion script for zsh. It works both sourced and from a directory in $fpath.
func zshCompletion(w io.Writer, all []cli.CommandHelp) {
	fmt.Fprint(w, "#compdef weir\n_weir() {\n\tlocal -a commands flags\n\tcommands=(\n")
	for _, m := range all[1:] {
		fmt.Fprintf(w, "\t\t%s\n", shellQuote(m.Command+":"+commands()[m.Command].summary))
	}
	fmt.Fprint(w, "\t)\n\tif (( CURRENT == 2 )) && [[ $words[2] != -* ]]; then\n\t\t_describe command "+
		"commands\n\t\treturn\n\tfi\n\tcase $words[2] in\n")
	// all[0], weir without a subcommand, goes last because its case pattern "*" matches everything.
	for _, m := range append(all[1:len(all):len(all)], all[0]) {
		pattern, shift := m.Command, "shift words; (( CURRENT-- )); "
		if pattern == "" {
			pattern, shift = "*", ""
		}
		fmt.Fprintf(w, "\t%s) %sflags=(\n", pattern, shift)
		for _, spec := range zshSpecs(m) {
			fmt.Fprintf(w, "\t\t%s\n", shellQuote(spec))
		}
		fmt.Fprint(w, "\t) ;;\n")
	}
	fmt.Fprint(w, "\tesac\n\t_arguments $flags\n}\nif [[ $funcstack[1] == _weir ]]; then _weir \"$@\"; else "+
		"compdef _weir weir; fi\n")
}

// zshSpecs returns a command's argument specifications for zsh's _arguments.
func zshSpecs(m cli.CommandHelp) (specs []string) {
	if words := m.Completions(); len(m.Options) == 0 && words != nil {
		return []string{":word:(" + strings.Join(words, " ") + ")"}
	}
	escape := strings.NewReplacer(`\`, `\\`, "[", `\[`, "]", `\]`, ":", `\:`).Replace
	for _, o := range m.Options {
		spec := "*-" + o.Name + "[" + escape(cli.Summary(o.Text)) + "]"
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

func fishCompletion(w io.Writer, all []cli.CommandHelp) {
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
		fmt.Fprintf(w, "complete -c weir -n __fish_is_first_token -f -a %s -d %s\n", m.Command,
			shellQuote(commands()[m.Command].summary))
	}
	for _, m := range all {
		is := shellQuote("__weir_is edge")
		if m.Command != "" {
			is = shellQuote("__weir_is " + m.Command)
		}
		if len(m.Options) == 0 {
			// -f also turns off file names
			fmt.Fprintf(w, "complete -c weir -n %s -f -a %s\n", is, shellQuote(strings.Join(m.Completions(), " ")))
		}
		for _, o := range m.Options {
			fmt.Fprintf(w, "complete -c weir -n %s -o %s -d %s%s\n", is, o.Name,
				shellQuote(cli.Summary(o.Text)), fishValue(o))
		}
	}
}

// fishValue returns the options of fish's complete that describe a flag's value.
func fishValue(o cli.FlagHelp) string {
	switch {
	case o.Choices() != nil:
		return " -x -a " + shellQuote(strings.Join(o.Choices(), " "))
	case o.Value != "":
		return " -r"
	}
	return ""
}

// shellQuote quotes s for bash, zsh and fish.
func shellQuote(s string) string {
	return "'" + strings.ReplaceAll(s, "'", `'"'"'`) + "'"
}
