package cli

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// HelpFlagError is returned by ParseArgs for -h and -help.
type HelpFlagError struct{ topic string }

func (HelpFlagError) Error() string { return "help requested" }

// ParseArgs parses args like [flag.FlagSet.Parse], and returns the arguments after the flags. It continues after an
// error, and returns all errors together.
func ParseArgs(fs *flag.FlagSet, args []string) (rest []string, err error) {
	var errs []error
	for len(args) > 0 && len(args[0]) > 1 && args[0][0] == '-' {
		arg := args[0]
		args = args[1:]
		if arg == "--" {
			break
		}
		name, value, given := strings.Cut(strings.TrimPrefix(arg[1:], "-"), "=")
		f := fs.Lookup(name)
		if f == nil && (name == "h" || name == "help") {
			return nil, HelpFlagError{HelpTopic(args)}
		}
		if !given && f != nil && IsBoolFlag(f) {
			value, given = "true", true
		}
		if !given && len(args) > 0 && (f != nil || args[0] == "" || args[0][0] != '-') {
			value, args, given = args[0], args[1:], true
		}
		switch {
		case f == nil:
			errs = append(errs, unknownFlag(fs, name))
		case !given:
			errs = append(errs, fmt.Errorf("-%s: missing value", name))
		default:
			if err := setUnexpanded(fs, f, value); err != nil {
				errs = append(errs, invalidValue(f, value, err))
			}
		}
	}
	return args, errors.Join(errs...)
}

// leadingZeros matches the start of a number that package flag and YAML would read as octal.
var leadingZeros = regexp.MustCompile(`^([+-]?)(?:0_*)+(\d)`)

func trimLeadingZeros(number string) string { return leadingZeros.ReplaceAllString(number, "$1$2") }

// setFlag is like fs.Set, but reads 0100 as 100.
func setFlag(fs *flag.FlagSet, f *flag.Flag, value string) error {
	if v, ok := f.Value.(flag.Getter); ok {
		switch v.Get().(type) {
		case int, int64, uint, uint64:
			value = trimLeadingZeros(value)
		}
	}
	return fs.Set(f.Name, value)
}

// setUnexpanded sets a flag from the command line or the environment, which have no references.
func setUnexpanded(fs *flag.FlagSet, f *flag.Flag, value string) error {
	if holdsSecret(f, value) && wholeReference.MatchString(value) {
		return errors.New("the secret would be the text ${...} itself, because only the -config file has references; " +
			"pass the value, or set it in that file with \"expand: true\"")
	}
	return setFlag(fs, f, value)
}

// HelpTopic returns the topic in the arguments that follow -h, or "".
func HelpTopic(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return strings.TrimLeft(args[0], "-")
}

// IsBoolFlag reports whether f can stand without a value.
func IsBoolFlag(f *flag.Flag) bool {
	b, ok := f.Value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

// invalidValue returns an error that describes a valid value of f. It quotes the value only if it is a number, because
// any other may be a secret.
func invalidValue(f *flag.Flag, value string, err error) error {
	name := f.Name
	_, notNumber := strconv.ParseFloat(value, 64)
	if v, ok := f.Value.(flag.Getter); ok {
		switch v.Get().(type) {
		case time.Duration:
			if notNumber == nil {
				return fmt.Errorf("-%s %s: missing unit, as in %[2]ss or %[2]sm", name, value)
			}
			return fmt.Errorf("-%s: must be a duration such as 90s or 1h30m", name)
		case int:
			return fmt.Errorf("-%s: must be a whole number", name)
		case float64:
			return fmt.Errorf("-%s: must be a number", name)
		case bool:
			return fmt.Errorf("-%s: must be true or false", name)
		}
	}
	return fmt.Errorf("-%s: %w", name, err)
}

func unknownFlag(fs *flag.FlagSet, name string) error {
	if slices.Contains(renamedFlags, name) {
		return renamedError("-" + name)
	}
	suggestions := Suggest(name, flagNames(fs))
	for i, n := range suggestions {
		suggestions[i] = "-" + n
	}
	return fmt.Errorf("unknown flag -%s%s", name, DidYouMean(suggestions))
}

// flagNames returns the names of all flags in fs.
func flagNames(fs *flag.FlagSet) (all []string) {
	fs.VisitAll(func(f *flag.Flag) { all = append(all, f.Name) })
	return all
}

// DidYouMean formats suggestions as the end of an error message. It returns "" if there are none.
func DidYouMean(words []string) string {
	if len(words) == 0 {
		return ""
	}
	return ": did you mean " + strings.Join(words, " or ") + "?"
}

// Suggest returns up to three known words that word may be a misspelling of. A dotted name also matches by its last
// element.
func Suggest(word string, known []string) (suggestions []string) {
	plain := func(s string) string {
		return strings.ToLower(strings.NewReplacer(".", "", "-", "", "_", "").Replace(s))
	}
	best := max(1, len(plain(word))/3)
	for _, k := range known {
		d := editDistance(plain(word), plain(k))
		if i := strings.LastIndexByte(k, '.'); i >= 0 {
			d = min(d, editDistance(plain(word), plain(k[i+1:])))
		}
		if d < best {
			suggestions, best = nil, d
		}
		if d == best {
			suggestions = append(suggestions, k)
		}
	}
	if len(suggestions) > 3 {
		return nil // too ambiguous to help
	}
	return suggestions
}

// editDistance returns the Levenshtein distance between a and b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		before := row[0] // the cell above and to the left
		row[0] = i + 1
		for j := range len(b) {
			d := before
			if a[i] != b[j] {
				d = 1 + slices.Min([]int{before, row[j], row[j+1]})
			}
			before, row[j+1] = row[j+1], d
		}
	}
	return row[len(b)]
}

// readEnv reads environment variables into the flags that are not set yet. Empty variables count as unset.
func readEnv(fs *flag.FlagSet) error {
	var errs []error
	given := setFlags(fs)
	fs.VisitAll(func(f *flag.Flag) {
		value := os.Getenv(envName(f.Name))
		if value == "" || isArgument(f) || slices.Contains(given, f.Name) {
			return
		}
		if err := setUnexpanded(fs, f, value); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", envName(f.Name), invalidValue(f, value, err)))
		}
	})
	return errors.Join(errs...)
}

// An Argument is a flag that only the command line sets, because its name means something else in an edge's
// environment and configuration file.
type Argument string

// Set implements flag.Value.
func (a *Argument) Set(s string) error {
	*a = Argument(s)
	return nil
}

// String implements flag.Value.
func (a *Argument) String() string { return string(*a) }

func isArgument(f *flag.Flag) bool {
	_, ok := f.Value.(*Argument)
	return ok
}

// setFlags returns the names of the flags that have been set.
func setFlags(fs *flag.FlagSet) (names []string) {
	fs.Visit(func(f *flag.Flag) { names = append(names, f.Name) })
	return names
}
