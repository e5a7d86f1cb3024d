package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
)

// A manual says what a command does and which flags it has. -h prints it, and the man page and the
// completions are made from it.
type manual struct {
	command  string // as in "weir agent"; empty for the edge
	synopsis string
	text     []string // paragraphs; examples are indented
	options  []option
}

// An option is a flag for people.
type option struct {
	name  string // without the hyphen
	value string // the placeholder of its value; empty for a switch
	text  string
}

// helpWanted is the error of a command that was asked for its manual.
type helpWanted struct {
	manual
	topic string // what stands behind -h
}

func (helpWanted) Error() string { return "help was asked for" }

func newManual(fs *flag.FlagSet, synopsis, text string) manual {
	m := manual{synopsis: synopsis, text: strings.Split(text, "\n\n")}
	fs.VisitAll(func(f *flag.Flag) {
		if f.Usage == "" { // taken, and not heeded
			return
		}
		value, text := flag.UnquoteUsage(f)
		if !slices.Contains([]string{"", "0", "0s", "false"}, f.DefValue) {
			text += ". Default: " + f.DefValue
		}
		m.options = append(m.options, option{f.Name, value, text})
	})
	return m
}

// brief is the beginning of a text, for lists.
func brief(text string) string {
	for _, end := range []string{"\n", "; ", ": ", ". ", " ("} {
		text, _, _ = strings.Cut(text, end)
	}
	return strings.TrimSuffix(text, ".")
}

// choices are the values of a flag whose placeholder lists them, as in tcp|udp; else nil.
func (o option) choices() []string {
	if !strings.Contains(o.value, "|") {
		return nil
	}
	return strings.Split(o.value, "|")
}

// words completes a command: its flags, or for a command without flags the choices in its synopsis.
func (m manual) words() []string {
	if len(m.options) == 0 {
		return option{value: m.synopsis[strings.LastIndex(m.synopsis, " ")+1:]}.choices()
	}
	var flags []string
	for _, o := range m.options {
		flags = append(flags, "-"+o.name)
	}
	return flags
}

// parsePrinter parses the command line of a command without flags. The command line must have as
// many words as usage.
func parsePrinter(in invocation, usage, text string) (words []string, err error) {
	fs := flag.NewFlagSet(usage, flag.ContinueOnError)
	words, err = readFlags(fs, in.args)
	switch {
	case errors.As(err, new(errHelp)):
		return nil, helpWanted{manual: newManual(fs, usage, text)}
	case err != nil:
		return nil, fmt.Errorf("%w (%w)", err, errUsage)
	case len(words) != strings.Count(usage, " ")-1:
		return nil, fmt.Errorf("it is %s (%w)", usage, errUsage)
	}
	return words, nil
}
