package cli

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"weir/proxy/sys/textfile"
)

// CommaListFlags are the flags whose single value is a comma-separated list, so a YAML list must be joined for them.
// Repeatable flags are not listed here.
var CommaListFlags = []string{
	"admission.class", "admission.jwt-algorithms", "cache.ignore-query", "mode", "origin.failover", "tls.acme",
	"udpxy", "vod.rtsp-buffer",
}

// keyPattern matches the names of flags and environment variables.
var keyPattern = regexp.MustCompile(`^[\w.-]+$`)

// A parsedConfigFile holds the settings of the configuration file, the parts of it that have no effect, and its errors.
type parsedConfigFile struct {
	Schemas   map[string]*YAMLFlagSchema // by flag name: the flags that have a structured form; set before parsing
	Settings  []*ConfigEntry
	Ignored   []string // descriptions of the parts that have no effect
	Errors    []ConfigLineError
	variables []string // the environment variables that the file refers to
	envVarExpander
}

// A ConfigLineError is an error in one line of the configuration file.
type ConfigLineError struct {
	Line int    // 0 if unknown
	Flag string // the flag whose value is invalid; empty for other errors
	Err  error
}

// Error returns the message, preceded by the line number if there is one.
func (e ConfigLineError) Error() string {
	if e.Line == 0 {
		return e.Err.Error()
	}
	return fmt.Sprintf("line %d: %v", e.Line, e.Err)
}

// A ConfigFileError reports that the configuration file is unreadable or invalid.
type ConfigFileError struct{ error }

// readFile sets the flags that are not set yet from the file that -config names, and returns all its errors together.
// A repeated key or a list sets a repeatable flag once per value; other flags take the last value. If isShared, the
// file is also another command's, and unknown keys are ignored.
func (p *parsedConfigFile) readFile(fs *flag.FlagSet, isShared bool) error {
	name := fs.Lookup("config").Value.String()
	if name == "" {
		return nil
	}
	text, err := p.Inputs.read(name)
	if err != nil {
		return ConfigFileError{fmt.Errorf("-config: %w", err)}
	}
	text = textfile.Clean(text)
	err = p.notePasteErrors(text, p.read(fs, text, isShared))
	var errs []error
	for _, m := range p.Errors {
		errs = append(errs, fmt.Errorf("%s: %w", name, m))
	}
	if err != nil {
		errs = append(errs, fmt.Errorf("%s: %w", name, err))
	}
	if len(errs) == 0 {
		return nil
	}
	return ConfigFileError{errors.Join(errs...)}
}

// topLevelKey matches the start of a line that begins a top-level YAML key.
var topLevelKey = regexp.MustCompile(`(?m)^[\w"']`)

// SalvageFile applies those top-level keys of an invalid configuration file that are valid on their own.
func SalvageFile(fs *flag.FlagSet) {
	text, _ := textfile.ReadFile(fs.Lookup("config").Value.String(), textfile.SmallLimit) // readFile reported the error
	text = textfile.Clean(text)
	for _, key := range slices.Backward(topLevelKey.FindAllIndex(text, -1)) { // backwards, because the last value wins
		new(parsedConfigFile).read(fs, text[key[0]:], true) //nolint:errcheck // invalid keys are skipped
		text = text[:key[0]]
	}
}

func (p *parsedConfigFile) read(fs *flag.FlagSet, text []byte, isShared bool) error {
	if n := textfile.FirstInvalidLine(text); n > 0 {
		return fmt.Errorf("line %d is not valid UTF-8: save the file as UTF-8", n)
	}
	names := map[string]string{} // a key may also be spelled like an environment variable
	fs.VisitAll(func(f *flag.Flag) { names[f.Name], names[envName(f.Name)] = f.Name, f.Name })
	reader := &yamlFlattener{flags: names, schemas: p.Schemas, expander: &p.envVarExpander}
	settings, laterLine, err := reader.readSettings(text)
	if err == nil && !isShared {
		err = foreignFileError(fs, settings)
	}
	if err != nil {
		return err
	}
	p.Settings = settings
	mode := p.takeExpandKey()
	if laterLine > 0 && !isShared {
		p.Errors = append(p.Errors, ConfigLineError{Line: laterLine, Err: errSecondDocument})
	}
	for _, m := range referencePattern.FindAllSubmatch(commentLine.ReplaceAll(text, nil), -1) {
		p.variables = append(p.variables, string(m[2]))
	}
	given := setFlags(fs)
	for _, s := range p.Settings {
		f := fs.Lookup(s.Name)
		if f == nil || isArgument(f) {
			if !isShared {
				p.rejectKey(fs, s)
			}
			continue
		}
		if s.selectValues(f) {
			p.Ignored = append(p.Ignored, fmt.Sprintf("%s takes one value: using line %d and ignoring earlier ones",
				s.Name, s.Values[0].Line))
		}
		if !slices.Contains(given, s.Name) {
			p.expandValues(f, s, mode)
			p.apply(fs, s)
		}
	}
	return nil
}

// rejectKey records the error for a key that matches no flag. The keys below a misspelled one share one error.
func (p *parsedConfigFile) rejectKey(fs *flag.FlagSet, s *ConfigEntry) {
	err := p.unknownKey(fs, s.Name)
	if n := len(p.Errors); n == 0 || p.Errors[n-1].Err.Error() != err.Error() {
		p.Errors = append(p.Errors, ConfigLineError{Line: s.Values[0].Line, Err: err})
	}
}

// apply sets a flag to the values of s, and records their errors. An error in an anchor is recorded only once.
func (p *parsedConfigFile) apply(fs *flag.FlagSet, s *ConfigEntry) {
	recorded := map[string]bool{}
	for _, v := range s.Values {
		for _, e := range v.errs {
			e.Err = fmt.Errorf("%s: %w", s.Name, e.Err)
			if !recorded[e.Error()] {
				recorded[e.Error()] = true
				p.Errors = append(p.Errors, e)
			}
		}
		if len(v.errs) > 0 {
			continue
		}
		if v.isPlain {
			v.Text = onOffWord(s.Name, v.Text)
		}
		if err := v.apply(func(text string) error { return setFlag(fs, fs.Lookup(s.Name), text) }); err != nil {
			err = errors.New(p.Conceal(invalidValue(fs.Lookup(s.Name), v.Text, err).Error()))
			p.Errors = append(p.Errors, ConfigLineError{v.Line, s.Name, err})
		}
	}
}

// An envExpansionMode is the value of expandKey.
type envExpansionMode int

const (
	expandUnset envExpansionMode = iota // like expandOff, but what looks like a reference is a warning or an error
	expandOff
	expandOn
)

// takeExpandKey removes expandKey from the settings, and returns its value.
func (p *parsedConfigFile) takeExpandKey() envExpansionMode {
	i := slices.IndexFunc(p.Settings, func(s *ConfigEntry) bool { return s.Name == expandKey })
	if i < 0 {
		return expandUnset
	}
	v := p.Settings[i].Values[len(p.Settings[i].Values)-1]
	p.Settings = slices.Delete(p.Settings, i, i+1)
	on, err := strconv.ParseBool(parseYAMLScalar(v.Text))
	if err != nil {
		p.Errors = append(p.Errors, ConfigLineError{Line: v.Line, Err: errors.New("expand must be true or false")})
	}
	if on {
		return expandOn
	}
	return expandOff
}

// expandValues replaces the references in those plain values of s that may have any.
func (p *parsedConfigFile) expandValues(f *flag.Flag, s *ConfigEntry, mode envExpansionMode) {
	schema := p.Schemas[s.Name]
	for i := range s.Values {
		switch v := &s.Values[i]; {
		case v.isStructured || !strings.Contains(v.Text, "${"):
		case mode == expandOn, schema != nil && schema.ExpandsAuthority && referenceInAuthority.MatchString(v.Text):
			text, err := p.expand(v.Text)
			if v.Text, s.isExpanded = text, true; err != nil {
				v.errs = []ConfigLineError{{Line: v.Line, Err: err}}
			}
		case mode == expandUnset && (referencePattern.MatchString(v.Text) || wholeReference.MatchString(v.Text)):
			literal := ConfigLineError{Line: v.Line, Err: errLiteralReference}
			if holdsSecret(f, v.Text) {
				v.errs = []ConfigLineError{literal}
			} else {
				p.Ignored = append(p.Ignored, literal.Error())
			}
		}
	}
}

var errLiteralReference = errors.New(
	`${...} is taken literally; add "expand: true" to replace it, or "expand: false" to keep it`)

// IsSecret reports whether a flag's value comes from references, and the flag cannot show it without them.
func (p *parsedConfigFile) IsSecret(flag string) bool {
	return p.Schemas[flag] == nil &&
		slices.ContainsFunc(p.Settings, func(s *ConfigEntry) bool { return s.Name == flag && s.isExpanded })
}

// A foreignConfigFormat is the configuration file of another program.
type foreignConfigFormat struct {
	program string
	keys    *regexp.Regexp // matches only keys that Weir does not have
}

var foreignFormats = []foreignConfigFormat{
	{"MediaMTX", regexp.MustCompile(`^(paths|pathDefaults|logLevel|logDestinations|readTimeout|authMethod|` +
		`authInternalUsers|rtspTransports|(api|hls|metrics|rtmp|rtsp|srt|webrtc)Address)(\.|$)`)},
	{"go2rtc", regexp.MustCompile(`^(streams|(api|rtsp|rtmp|webrtc)\.listen|webrtc\.candidates|ffmpeg\.bin)(\.|$)`)},
}

// foreignFileError returns an error if the settings are meant for another program. It replaces the hundreds of errors
// that their keys would cause.
func foreignFileError(fs *flag.FlagSet, settings []*ConfigEntry) error {
	for _, s := range settings {
		for _, f := range foreignFormats {
			if m := f.keys.FindStringSubmatch(s.Name); m != nil && fs.Lookup(s.Name) == nil {
				return fmt.Errorf("line %d: %q is a %s key, and Weir lists its cameras under \"source\"; "+
					"docs/migrate/%s.md shows how to port the file", s.Values[0].Line, m[1], f.program,
					strings.ToLower(f.program))
			}
		}
	}
	return nil
}

// selectValues adapts e.Values to the flag f: it joins them for a comma-separated flag, keeps all for a repeatable
// flag, and otherwise keeps only the last. hasIgnored reports whether it dropped a value that differs from the last.
func (e *ConfigEntry) selectValues(f *flag.Flag) (hasIgnored bool) {
	switch {
	case slices.Contains(CommaListFlags, f.Name):
		e.join()
	case !IsRepeatable(f):
		last := e.Values[len(e.Values)-1]
		hasIgnored = !last.isMerged && slices.ContainsFunc(e.Values, func(v yamlValue) bool {
			return v.Text != last.Text
		})
		e.Values = []yamlValue{last}
	}
	return hasIgnored
}

// unknownKey returns the error for a key that matches no flag. A key that does not look like a name, or is nested under
// a flag, is not printed: it may be a misplaced value that holds a secret.
func (p *parsedConfigFile) unknownKey(fs *flag.FlagSet, key string) error {
	if name := findRenamed(key); name != "" {
		return renamedError(name)
	}
	if parent, _, hasPaths := strings.Cut(key, "./"); hasPaths && fs.Lookup(parent) == nil {
		key = parent
	}
	isName := keyPattern.MatchString(key)
	suggestions := Suggest(key, append(flagNames(fs), expandKey))
	for name, s := range p.Schemas {
		rest, isNested := strings.CutPrefix(key, name+".")
		_, err := s.field(rest)
		isMisspelledFlag := isName && err != nil && (len(suggestions) > 0 || s.Path == NoPath)
		if isNested && !isMisspelledFlag {
			return s.shapeError(name)
		}
	}
	for _, name := range slices.Backward(flagNames(fs)) {
		// A flag without a dot may have nested keys: -admin is a flag, and also the section of -admin.token.
		if strings.HasPrefix(key, name+".") && (!isName || strings.Contains(name, ".")) {
			placeholder, _ := flag.UnquoteUsage(fs.Lookup(name))
			return fmt.Errorf("%s cannot have nested keys; write it as %[1]s: %s", name, placeholder)
		}
	}
	if strings.HasPrefix(key, "/") || key == "cameras" || strings.HasPrefix(key, "cameras.") {
		return errors.New(`the paths of cameras belong under "source:", indented`)
	}
	if !isName {
		return errors.New("the text before the colon is not an option name; write OPTION: VALUE")
	}
	return fmt.Errorf("unknown option %q%s", key, DidYouMean(suggestions))
}

// repeatablePattern matches the ways in which a flag's help says that it may be repeated.
var repeatablePattern = regexp.MustCompile(`(?i)repeatable|be repeated|more than once`)

// IsRepeatable reports whether f's help says that it may be repeated.
func IsRepeatable(f *flag.Flag) bool { return repeatablePattern.MatchString(f.Usage) }

// join merges the values into one comma-separated value.
func (e *ConfigEntry) join() {
	if len(e.Values) < 2 {
		return
	}
	var words []string
	for _, v := range e.Values {
		if !v.isNull {
			words = append(words, v.Text)
		}
	}
	e.Values = []yamlValue{{Text: strings.Join(words, ","), Line: e.Values[0].Line}}
}

// apply calls set with the value as written in the file. If that fails and the value is unquoted, it tries again with
// the value as YAML interprets it, so that boolean and numeric flags accept yes or 8_000.
func (v yamlValue) apply(set func(string) error) error {
	err := set(v.Text)
	if err == nil || !v.isPlain {
		return err
	}
	if typed := parseYAMLScalar(trimLeadingZeros(v.Text)); typed != v.Text && set(typed) == nil {
		return nil
	}
	return err
}

// parseYAMLScalar returns the value of an unquoted scalar according to YAML 1.1.
func parseYAMLScalar(word string) string {
	var isOn bool
	var value any
	switch {
	case yaml.Unmarshal([]byte(word), &value) != nil:
		return word
	case value == nil:
		return ""
	case yaml.Unmarshal([]byte(word), &isOn) == nil: // the library takes yes and off only for a bool
		return strconv.FormatBool(isOn)
	}
	return fmt.Sprint(value)
}
