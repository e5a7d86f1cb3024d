package cli

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
)

// A manual says what a command does and which flags it has. -h prints it, and the man page and the
// completions are made from it.
type Help struct {
	Command  string // as in "weir agent"; empty for the edge
	Synopsis string
	Text     []string // paragraphs; examples are indented
	Options  []FlagHelp
}

// An option is a flag for people.
type FlagHelp struct {
	Name  string // without the hyphen
	Value string // the placeholder of its value; empty for a switch
	Text  string
}

// helpWanted is the error of a command that was asked for its manual.
type HelpRequest struct {
	Help
	Topic string // what stands behind -h
}

func (HelpRequest) Error() string { return "help was asked for" }

func NewHelp(fs *flag.FlagSet, synopsis, text string) Help {
	m := Help{Synopsis: synopsis, Text: strings.Split(text, "\n\n")}
	fs.VisitAll(func(f *flag.Flag) {
		if f.Usage == "" { // taken, and not heeded
			return
		}
		value, text := flag.UnquoteUsage(f)
		if !slices.Contains([]string{"", "0", "0s", "false"}, f.DefValue) {
			text += ". Default: " + f.DefValue
		}
		m.Options = append(m.Options, FlagHelp{f.Name, value, text})
	})
	return m
}

// brief is the beginning of a text, for lists.
func Summary(text string) string {
	for _, end := range []string{"\n", "; ", ": ", ". ", " ("} {
		text, _, _ = strings.Cut(text, end)
	}
	return strings.TrimSuffix(text, ".")
}

// choices are the values of a flag whose placeholder lists them, as in tcp|udp; else nil.
func (o FlagHelp) Choices() []string {
	if !strings.Contains(o.Value, "|") {
		return nil
	}
	return strings.Split(o.Value, "|")
}

// words completes a command: its flags, or for a command without flags the choices in its synopsis.
func (m Help) Completions() []string {
	if len(m.Options) == 0 {
		return FlagHelp{Value: m.Synopsis[strings.LastIndex(m.Synopsis, " ")+1:]}.Choices()
	}
	var flags []string
	for _, o := range m.Options {
		flags = append(flags, "-"+o.Name)
	}
	return flags
}

// parsePrinter parses the command line of a command without flags. The command line must have as
// many words as usage.
func ParseOperands(in Invocation, usage, text string) (words []string, err error) {
	fs := flag.NewFlagSet(usage, flag.ContinueOnError)
	words, err = ParseArgs(fs, in.Args)
	switch {
	case errors.As(err, new(HelpFlagError)):
		return nil, HelpRequest{Help: NewHelp(fs, usage, text)}
	case err != nil:
		return nil, fmt.Errorf("%w (%w)", err, ErrUsage)
	case len(words) != strings.Count(usage, " ")-1:
		return nil, fmt.Errorf("it is %s (%w)", usage, ErrUsage)
	}
	return words, nil
}
