package cli

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
)

// CommandHelp describes a command and its flags. It is the source of -h, the man page and the shell completions.
type CommandHelp struct {
	Command  string // such as "agent"; empty for the edge
	Synopsis string
	Text     []string   // paragraphs; examples are indented
	Options  []FlagHelp // sorted by Name
}

// FlagHelp describes one flag.
type FlagHelp struct {
	Name  string // without the leading hyphen
	Value string // placeholder for the value; empty for a boolean flag
	Text  string
}

// HelpRequestError is the error that a command returns for -h, so that main prints its help.
type HelpRequestError struct {
	CommandHelp
	Topic string // the argument after -h
}

func (HelpRequestError) Error() string { return "help requested" }

// NewCommandHelp returns the help of a command with the flags in fs. Blank lines separate the paragraphs of text.
func NewCommandHelp(fs *flag.FlagSet, synopsis, text string) CommandHelp {
	m := CommandHelp{Synopsis: synopsis, Text: strings.Split(text, "\n\n")}
	fs.VisitAll(func(f *flag.Flag) {
		if f.Usage == "" { // accepted but ignored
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

// Summary returns the first clause of a help text, for lists.
func Summary(text string) string {
	for _, end := range []string{"\n", "; ", ": ", ". ", " ("} {
		text, _, _ = strings.Cut(text, end)
	}
	return strings.TrimSuffix(text, ".")
}

// Choices returns the values that a flag accepts if its help lists them, as in tcp|udp. Otherwise it returns nil.
func (h FlagHelp) Choices() []string {
	if !strings.Contains(h.Value, "|") {
		return nil
	}
	return strings.Split(h.Value, "|")
}

// Completions returns the words that a shell offers after the command: its flags or, if it has none, the choices in its
// synopsis.
func (h CommandHelp) Completions() []string {
	if len(h.Options) == 0 {
		return FlagHelp{Value: h.Synopsis[strings.LastIndex(h.Synopsis, " ")+1:]}.Choices()
	}
	var flags []string
	for _, o := range h.Options {
		flags = append(flags, "-"+o.Name)
	}
	return flags
}

// ParseOperands parses the arguments of a command without flags. Their number must match usage.
func ParseOperands(in CommandInvocation, usage, text string) (words []string, err error) {
	words, err = ParseOrHelp(flag.NewFlagSet(usage, flag.ContinueOnError), in, usage, text)
	if err == nil && len(words) != strings.Count(usage, " ")-1 {
		return nil, fmt.Errorf("usage: %s (%w)", usage, ErrUsage)
	}
	return words, err
}

// ParseOrHelp is like ParseArgs, but its error is a HelpRequestError with the given texts, or wraps ErrUsage.
func ParseOrHelp(fs *flag.FlagSet, in CommandInvocation, synopsis, text string) (rest []string, err error) {
	rest, err = ParseArgs(fs, in.Args)
	if errors.As(err, new(HelpFlagError)) {
		return nil, HelpRequestError{CommandHelp: NewCommandHelp(fs, synopsis, text)}
	}
	return rest, UsageError(err)
}

// Wrap breaks text into lines that begin with prefix, and have at most width bytes unless a word is longer.
func Wrap(text, prefix string, width int) (wrapped string) {
	line := prefix
	for word := range strings.FieldsSeq(text) {
		switch {
		case line == prefix:
			line += word
		case len(line)+1+len(word) <= width:
			line += " " + word
		default:
			wrapped += line + "\n"
			line = prefix + word
		}
	}
	return wrapped + line + "\n"
}
