package cmdline

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"weir/cmd/weir/internal/cli"
)

// manCommand runs weir man, which prints weir(1).
func manCommand(_ context.Context, in cli.CommandInvocation) error {
	_, err := cli.ParseOperands(in, "weir man", "Prints the man page:\n\n  weir man | man -l -")
	if err != nil {
		return err
	}
	_, err = io.WriteString(in.Stdout, manPage(allHelp(in.CustomModes), in.Version))
	return err
}

// manPage renders the help of all commands with the macros of man(7).
func manPage(all []cli.CommandHelp, version string) string {
	edge := all[0]
	var b strings.Builder
	fmt.Fprintf(&b, ".TH WEIR 1 \"\" \"weir %s\" \"User Commands\"\n.ad l\n.nh\n", escapeRoff(version))
	b.WriteString(".SH NAME\nweir \\- streaming proxy between viewers and origin servers\n.SH SYNOPSIS\n")
	for _, m := range all {
		fmt.Fprintf(&b, ".B %s\n.br\n", escapeRoff(m.Synopsis))
	}
	b.WriteString(".SH DESCRIPTION\n")
	writeText(&b, edge.Text)
	b.WriteString(".SH OPTIONS\n")
	writeOptions(&b, edge.Options)
	b.WriteString(".SH COMMANDS\n")
	for _, m := range all[1:] {
		fmt.Fprintf(&b, ".SS %s\n", escapeRoff(m.Synopsis))
		writeText(&b, m.Text)
		own := slices.DeleteFunc(slices.Clone(m.Options), func(o cli.FlagHelp) bool {
			return slices.Contains(edge.Options, o)
		})
		writeOptions(&b, own)
		if len(own) < len(m.Options) {
			b.WriteString(".PP\nIts other flags are the same as the edge's.\n")
		}
	}
	b.WriteString(manFooter)
	return b.String()
}

const manFooter = `.SH FILES
.TP
.I /etc/weir/weir.yaml
The configuration file of the packaged systemd service.
.SH EXIT STATUS
0 on success, 1 on failure, 2 for an invalid command line, 130 after a second signal. weir check exits only with 0 or 1.
`

func writeText(b *strings.Builder, paragraphs []string) {
	for _, p := range paragraphs {
		if strings.HasPrefix(p, "  ") {
			fmt.Fprintf(b, ".PP\n.nf\n%s\n.fi\n", escapeRoff(p))
			continue
		}
		fmt.Fprintf(b, ".PP\n%s\n", escapeRoff(p))
	}
}

func writeOptions(b *strings.Builder, options []cli.FlagHelp) {
	for _, o := range options {
		fmt.Fprintf(b, ".TP\n\\fB\\-%s\\fR", escapeRoff(o.Name))
		if o.Value != "" {
			fmt.Fprintf(b, " \\fI%s\\fR", escapeRoff(o.Value))
		}
		fmt.Fprintf(b, "\n%s\n", escapeRoff(o.Text))
	}
}

// escapeRoff escapes text for troff.
func escapeRoff(text string) string {
	// \: allows a line break in a long list
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, ",", `,\:`, "|", `|\:`, "\n.", "\n\\&.", "\n'",
		"\n\\&'").Replace(text)
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		return `\&` + text
	}
	return text
}
