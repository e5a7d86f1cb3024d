package cli

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/peterbourgon/ff/v3/ffyaml"

	"weir/proxy/textfile"
)

// commaLists are the flags whose one value is a list between commas. Flags that may be
// repeated are not among them: each value adds to those before.
var CommaListFlags = []string{"admission.class", "admission.jwt-algorithms", "cache.ignore-query", "mode", "origin.failover", "splitter.groups", "splitter.window", "tls.acme"}

// keyForm is what flags and variables are called like.
var keyPattern = regexp.MustCompile(`^[\w.-]+$`)

// A fileReading is what is known of -config besides the flags' values.
type parsedFile struct {
	Settings []*Setting
	Ignored  []string // what it says and nobody heeds
	Errors   []LineError
}

// A mistake is one in a line of the file.
type LineError struct {
	Line int    // 0 for none
	Flag string // whose value cannot be read; "" for another mistake
	Err  error
}

func (m LineError) Error() string {
	if m.Line == 0 {
		return m.Err.Error()
	}
	return fmt.Sprintf("line %d: %v", m.Line, m.Err)
}

// A fileError reports that the configuration file is unreadable or invalid.
type FileError struct{ error }

// readFile sets the flags that are not set yet from the file that -config names, and returns all its errors together.
// A repeated key or a list sets a repeatable flag once per value; other flags take the last value. If isShared, the
// file is also another command's, and unknown keys are ignored.
func (r *parsedFile) readFile(fs *flag.FlagSet, isShared bool) error {
	name := fs.Lookup("config").Value.String()
	if name == "" {
		return nil
	}
	text, err := textfile.ReadFile(name, textfile.SmallLimit)
	if err != nil {
		return FileError{fmt.Errorf("-config: %w", err)}
	}
	err = r.read(fs, textfile.Clean(text), isShared)
	var errs []error
	for _, m := range r.Errors {
		errs = append(errs, fmt.Errorf("%s: %w", name, m))
	}
	if err != nil {
		errs = append(errs, fmt.Errorf("%s: %w", name, err))
	}
	if len(errs) == 0 {
		return nil
	}
	return FileError{errors.Join(errs...)}
}

// topLevelKey matches the start of a line that begins a top-level YAML key.
var topLevelKey = regexp.MustCompile(`(?m)^[\w"']`)

// salvageFile applies those top-level keys of an invalid configuration file that are valid on their own.
func SalvageFile(fs *flag.FlagSet) {
	text, _ := textfile.ReadFile(fs.Lookup("config").Value.String(), textfile.SmallLimit) // readFile has reported the error
	text = textfile.Clean(text)
	for _, key := range slices.Backward(topLevelKey.FindAllIndex(text, -1)) { // backwards, because the last value wins
		new(parsedFile).read(fs, text[key[0]:], true) //nolint:errcheck // invalid keys are skipped
		text = text[:key[0]]
	}
}

func (r *parsedFile) read(fs *flag.FlagSet, text []byte, isShared bool) error {
	if n := textfile.FirstInvalidLine(text); n > 0 {
		return fmt.Errorf("line %d is not in UTF-8: save the file in that encoding", n)
	}
	names := map[string]string{} // a key may be written as the environment has it
	fs.VisitAll(func(f *flag.Flag) { names[envName(f.Name)] = f.Name })
	settings, more, err := readSettings(text, names)
	if err != nil {
		return err
	}
	r.Settings = settings
	if more {
		r.Ignored = append(r.Ignored, "only the first document is read")
	}
	given := setFlags(fs)
	for _, s := range settings {
		f := fs.Lookup(s.Name)
		if f == nil {
			if !isShared {
				r.Errors = append(r.Errors, LineError{Line: s.Values[0].Line, Err: unknownKey(fs, s.Name)})
			}
			continue
		}
		if s.selectValues(f) {
			r.Ignored = append(r.Ignored, fmt.Sprintf("%s takes one value: the one in line %d counts, none before it", s.Name, s.Values[0].Line))
		}
		if slices.Contains(given, s.Name) {
			continue
		}
		for _, v := range s.Values {
			if err := v.apply(func(text string) error { return fs.Set(s.Name, text) }); err != nil {
				r.Errors = append(r.Errors, LineError{v.Line, s.Name, invalidValue(f, v.Text, err)})
			}
		}
	}
	return nil
}

// choose leaves the values that a flag takes, and reports whether others are passed over.
func (s *Setting) selectValues(f *flag.Flag) (hasIgnored bool) {
	switch {
	case slices.Contains(CommaListFlags, f.Name):
		s.join()
	case !IsRepeatable(f):
		last := s.Values[len(s.Values)-1]
		hasIgnored = !last.isMerged && slices.ContainsFunc(s.Values, func(v yamlValue) bool { return v.Text != last.Text })
		s.Values = []yamlValue{last}
	}
	return hasIgnored
}

// noSuchKey says what a key that is no flag's may have been meant as.
func unknownKey(fs *flag.FlagSet, key string) error {
	if !isSafeToPrint(fs, key) {
		return errors.New("no flag is named like what stands before the colon")
	}
	return fmt.Errorf("%q not defined%s", key, DidYouMean(Suggest(key, flagNames(fs))))
}

// tellable reports whether a key that is no flag's can be told. One that looks like no
// name, or stands below a flag, may be a value in the wrong place, with a secret in it.
func isSafeToPrint(fs *flag.FlagSet, key string) bool {
	below := false
	fs.VisitAll(func(f *flag.Flag) {
		below = below || strings.Contains(f.Name, ".") && strings.HasPrefix(key, f.Name+".") // -admin is one, and a section, too
	})
	return !below && keyPattern.MatchString(key)
}

// collects reports whether a flag may be repeated, as its help says.
func IsRepeatable(f *flag.Flag) bool {
	return strings.Contains(f.Usage, "repeatable") || strings.Contains(f.Usage, "more than once")
}

// join makes one value of all.
func (s *Setting) join() {
	if len(s.Values) < 2 {
		return
	}
	var words []string
	for _, v := range s.Values {
		if !v.isNull {
			words = append(words, v.Text)
		}
	}
	s.Values = []yamlValue{{Text: strings.Join(words, ","), Line: s.Values[0].Line}}
}

// give tries a value as it is written. What a switch or a number does not understand may
// be understood as YAML reads it, such as yes, or 8_000.
func (v yamlValue) apply(set func(string) error) error {
	err := set(v.Text)
	if err == nil || !v.isPlain {
		return err
	}
	if typed := parseYAMLScalar(v.Text); typed != v.Text && set(typed) == nil {
		return nil
	}
	return err
}

// asYAML is a plain word as YAML 1.1 reads it.
func parseYAMLScalar(word string) (value string) {
	err := ffyaml.Parser(strings.NewReader("word: "+word), func(_, v string) error {
		value = v
		return nil
	})
	if err != nil {
		return word
	}
	return value
}
