package pathrule

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// An Option declares one option for the flag, its help and its YAML form. Like a flag, it is bound to the variable that
// it sets.
type Option struct {
	Name  string
	Key   string // in YAML and JSON, if that is not Name
	Kind  Kind
	Value Value
	Arg   string // stands for the value in the help
	Help  string // a few words; optional

	// Nested names the options that the value may have, if it is a URL#options itself.
	Nested []string
	// IsLiteral passes the value on as it is written, without decoding it.
	IsLiteral bool
	// Check, if not nil, gets each value that Value has accepted.
	Check func(value string) error

	canRepeat  bool
	isRejected bool
}

// A Kind is the syntax of an option.
type Kind int

// The kinds of options.
const (
	Text    Kind = iota // name=value, at most once
	Switch              // only the name
	Lax                 // a Switch that is also accepted with a value
	Toggle              // the name, name=true or name=false, for an option that can be inherited
	List                // name=value, any number of times
	Headers             // a List of "Name: value", which YAML may give as a map
)

// Options are the options of one setting. Their text is name=value,name,... with percent-encoded values.
type Options []Option

// A Flag is a flag whose values may have options.
type Flag interface {
	flag.Value
	Options() Options
}

// Parse sets the options in text, and returns an error for each invalid one. It quotes no value, which may be a secret.
func (all Options) Parse(text string) (problems []error) {
	unknown, problems := all.Extract(text)
	for _, field := range unknown {
		if strings.TrimSpace(field) != "" {
			problems = append(problems, all.unknownError(field))
		}
	}
	return problems
}

// Apply is like Parse, but returns only the first error. It does not name an unknown option, which may be the rest of a
// stream key or a token that contains a #.
func (all Options) Apply(text string) error {
	unknown, problems := all.Extract(text)
	if strings.TrimSpace(strings.Join(unknown, "")) != "" {
		return all.unnamedError()
	}
	return cmp.Or(problems...)
}

// Extract is like Parse, but returns the other fields of text, as they are written.
func (all Options) Extract(text string) (unknown []string, problems []error) {
	given := make([]bool, len(all))
	for field := range strings.SplitSeq(text, ",") {
		name, value, hasValue := strings.Cut(field, "=")
		name = strings.TrimSpace(name)
		i := all.index(name)
		if i < 0 {
			unknown = append(unknown, field)
			continue
		}
		if err := all[i].set(value, hasValue, given[i]); err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", name, err))
		}
		given[i] = true
	}
	return unknown, problems
}

func (all Options) index(name string) int {
	return slices.IndexFunc(all, func(o Option) bool { return o.Name == name })
}

func (o *Option) set(escaped string, hasValue, isRepeated bool) error {
	value, err := url.PathUnescape(escaped)
	if o.IsLiteral {
		value, err = escaped, nil
	}
	switch {
	case err != nil:
		return errors.New("write a literal % as %25")
	case isRepeated && !o.canRepeat && !o.isList():
		return errors.New("given twice")
	case hasValue && o.Kind == Switch:
		return errors.New("takes no value")
	}
	if err := o.Value.Set(value); err != nil || o.Check == nil {
		return err
	}
	return o.Check(value)
}

func (o *Option) isList() bool { return o.Kind == List || o.Kind == Headers }

// unknownError describes an unknown option. Text that does not look like a name may be part of a password.
func (all Options) unknownError(field string) error {
	name, _, _ := strings.Cut(field, "=")
	name = strings.TrimSpace(name)
	if name == "" || len(name) > 20 || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz-") != "" {
		return fmt.Errorf("an option: %w", all.unnamedError())
	}
	return fmt.Errorf("%s: unknown option; use %s", name, all.names())
}

func (all Options) unnamedError() error {
	return fmt.Errorf("unknown option; use %s, and write any other # as %%23", all.names())
}

func (all Options) names() string {
	var names []string
	for _, o := range all {
		if !o.isRejected {
			names = append(names, o.Name)
		}
	}
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

// Format is the inverse of Parse. It returns each option whose variable is set.
func (all Options) Format() (fields []string) {
	for _, o := range all {
		for _, value := range o.Value.Values() {
			fields = append(fields, Field(o.Name, value))
		}
	}
	return fields
}

// Usage returns a sentence that lists the options, for the help of a flag.
func (all Options) Usage() string {
	var items []string
	for _, o := range all {
		item, notes := o.Name, o.Help
		if o.Arg != "" {
			item += "=" + o.Arg
		}
		if o.isList() {
			notes = strings.TrimPrefix(notes+"; repeatable", "; ")
		}
		if notes != "" {
			item += " (" + notes + ")"
		}
		items = append(items, item)
	}
	return "Options follow a #, separated by commas: " + strings.Join(items, ", ")
}

// Find returns the option with the given name, which must be declared.
func (all Options) Find(name string) *Option { return &all[all.index(name)] }

// Select returns the options with the given names.
func (all Options) Select(names ...string) (selected Options) {
	for _, name := range names {
		selected = append(selected, *all.Find(name))
	}
	return selected
}

// LastWins lets each of the options be given more than once, and returns them.
func (all Options) LastWins() Options {
	for i := range all {
		all[i].canRepeat = true
	}
	return all
}

// Rejecting returns all, and those of the others that it lacks as options that fail for the given reason.
func (all Options) Rejecting(others Options, reason string) Options {
	reject := Func(func(string) error { return errors.New(reason) })
	all = slices.Clip(all)
	for _, o := range others {
		if all.index(o.Name) < 0 {
			all = append(all, Option{Name: o.Name, Kind: List, Value: reject, isRejected: true})
		}
	}
	return all
}

// Field formats one option. Without a value, that is only its name.
func Field(name, value string) string {
	if value == "" {
		return name
	}
	return name + "=" + Escape(value)
}

// Escape percent-encodes text for the value of an option, or for the password in a URL.
func Escape(text string) string { return strings.ReplaceAll(url.PathEscape(text), "@", "%40") }
