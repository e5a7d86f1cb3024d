package cli

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Limits on the number of values in a file and on the length of a key in bytes. YAML aliases can multiply both.
const (
	maxValues    = 100_000
	maxKeyLength = 1000
)

// standardTags are the YAML tags that a value may have. Any other tag is taken for an unquoted value that starts with
// "!".
var standardTags = []string{"!!str", "!!int", "!!float", "!!bool", "!!null", "!!timestamp", "!!binary"}

var errNotKeyValue = errors.New("must be KEY: VALUE, with a space after the colon, as in origin: rtsp://10.0.0.1")

var errSecondDocument = errors.New("a second YAML document would be ignored; remove the --- between the settings")

// A ConfigEntry is a key of the configuration file with all its values.
type ConfigEntry struct {
	Name   string
	Values []yamlValue

	isExpanded bool // a plain value had references
}

// A yamlValue is a YAML scalar as written in the file, or a structured entry in the syntax of its flag.
type yamlValue struct {
	Text     string
	Line     int
	isPlain  bool // unquoted, so YAML may read it as a number or a boolean
	isNull   bool // empty, ~ or null; text is then empty
	isMerged bool // comes from a merge key (<<), so an explicit value overrides it

	isStructured bool
	optionLines  map[string]int    // by the text that precedes an option's errors, such as "max: "; "" is the URL
	errs         []ConfigLineError // reported only if the value is used
}

// LineOf returns the line of the option that an error message names, or else that of the value.
func (v yamlValue) LineOf(message string) int {
	best := ""
	for option := range v.optionLines {
		if len(option) > len(best) && strings.Contains(message, " "+option) {
			best = option
		}
	}
	return cmp.Or(v.optionLines[best], v.Line)
}

// A yamlFlattener turns nested YAML mappings into dotted keys.
type yamlFlattener struct {
	flags      map[string]string          // flag names by the keys that stand for them
	schemas    map[string]*YAMLFlagSchema // by flag name
	expander   *envVarExpander
	all        []*ConfigEntry
	byName     map[string]*ConfigEntry
	remaining  int // values that may still be read
	mergeDepth int // nesting depth of merge keys
}

// readSettings returns the keys of the first YAML document in text, in order. laterLine is where a later document with
// content begins, or 0.
func (f *yamlFlattener) readSettings(text []byte) (all []*ConfigEntry, laterLine int, err error) {
	f.byName, f.remaining = map[string]*ConfigEntry{}, maxValues
	dec := yaml.NewDecoder(bytes.NewReader(text))
	for isFirst := true; ; isFirst = false {
		var document yaml.Node
		if err := dec.Decode(&document); errors.Is(err, io.EOF) {
			return f.all, 0, nil
		} else if err != nil {
			return nil, 0, redactYAMLError(err, text)
		}
		if isFirst {
			if err := f.read("", &document, false); err != nil {
				return nil, 0, err
			}
		} else if slices.ContainsFunc(document.Content, hasContent) {
			return f.all, document.Line, nil
		}
	}
}

func hasContent(n *yaml.Node) bool { return len(n.Content) > 0 || (n.Value != "" && n.Tag != "!!null") }

// redactYAMLError removes from a YAML error the words that it quotes, which may be secrets. Such errors come from
// unquoted values that start with * or !.
func redactYAMLError(err error, text []byte) error {
	if strings.Contains(err.Error(), "did not find expected ','") && bytes.Contains(text, []byte("${")) {
		return fmt.Errorf("%w; within [ ] or { }, quote a value that contains ${", err)
	}
	if n := tabIndentedLine(err, text); n > 0 {
		return fmt.Errorf("line %d is indented with a tab: YAML allows only spaces", n)
	}
	word := "!"
	if _, name, ok := strings.Cut(err.Error(), "unknown anchor '"); ok {
		word = "*" + strings.TrimSuffix(name, "' referenced")
		err = missingQuotes(word)
	}
	at := regexp.MustCompile(`(?m)^[^#"'\n]*(?:[:-] +|[\[,] *)` + regexp.QuoteMeta(word)).FindIndex(text)
	if at == nil {
		return err
	}
	return fmt.Errorf("line %d: %w", 1+bytes.Count(text[:at[1]], []byte("\n")), missingQuotes(word))
}

var tabIndent = regexp.MustCompile(`^[ -]*\t`)

// tabIndentedLine returns the number of the line that err is about if its cause is a tab there, and otherwise 0.
func tabIndentedLine(err error, text []byte) int {
	if !strings.Contains(err.Error(), "cannot start any token") {
		return 0
	}
	n := 1
	fmt.Sscanf(err.Error(), "yaml: line %d:", &n) //nolint:errcheck // the first line has no number
	if lines := bytes.Split(text, []byte("\n")); n > len(lines) || !tabIndent.Match(lines[n-1]) {
		return 0
	}
	return n
}

// missingQuotes returns the error for a value that needs quotes. It reveals only the first character.
func missingQuotes(word string) error {
	return fmt.Errorf("a value that begins with %c must be quoted", word[0])
}

// read adds the values of n, which stands under the dotted key name.
func (f *yamlFlattener) read(name string, n *yaml.Node, isListItem bool) error {
	if err := f.count(name, n); err != nil {
		return err
	}
	switch n.Kind {
	case yaml.MappingNode:
		if s := f.schemas[f.flags[name]]; s != nil && f.isEntry(s, name, n, isListItem) {
			f.readEntry(s, name, nil, n)
			return f.count(name, n)
		}
		return f.section(name, n)
	case yaml.AliasNode:
		return f.read(name, n.Alias, isListItem)
	case yaml.ScalarNode:
		return f.scalar(name, n)
	}
	for _, one := range n.Content {
		if err := f.read(name, one, n.Kind == yaml.SequenceNode); err != nil {
			return err
		}
	}
	return nil
}

// count counts one node, and returns an error if the file has exceeded its limits.
func (f *yamlFlattener) count(name string, n *yaml.Node) error {
	if f.remaining--; f.remaining < 0 || len(name) > maxKeyLength {
		return fmt.Errorf("line %d: more than %d values, or a key of more than %d bytes, after expanding YAML aliases",
			n.Line, maxValues, maxKeyLength)
	}
	return nil
}

func (f *yamlFlattener) section(name string, n *yaml.Node) error {
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := pair[0], pair[1]
		if key.Tag == "!!merge" {
			if err := f.merge(name, value); err != nil {
				return err
			}
			continue
		}
		full := key.Value
		if name != "" {
			full = name + "." + full
		}
		var err error
		switch s, entry := f.schemas[f.flags[name]], cmp.Or(value.Alias, value); {
		case strings.HasPrefix(full, "x-"): // holds anchors, as in a Compose file
		case s != nil && s.Path != NoPath && f.flags[full] == "" && isPath(key.Value, entry):
			f.readEntries(s, name, key, entry)
			err = f.count(name, entry)
		default:
			err = f.read(full, value, false)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// merge reads the mappings of a merge key. The first one takes precedence, so it is read last.
func (f *yamlFlattener) merge(name string, n *yaml.Node) error {
	f.mergeDepth++
	defer func() { f.mergeDepth-- }()
	if n.Kind != yaml.SequenceNode {
		return f.read(name, n, false)
	}
	for _, one := range slices.Backward(n.Content) {
		if err := f.read(name, one, false); err != nil {
			return err
		}
	}
	return nil
}

func (f *yamlFlattener) scalar(name string, n *yaml.Node) error {
	v, err := readScalar(n)
	switch {
	case err != nil:
		return fmt.Errorf("line %d: %w", n.Line, err)
	case name == "" && v.isNull: // the file is empty or has only comments
	case name == "":
		return fmt.Errorf("line %d: %w", n.Line, errNotKeyValue)
	default:
		v.isMerged = f.mergeDepth > 0
		f.add(name, v)
	}
	return nil
}

func readScalar(n *yaml.Node) (yamlValue, error) {
	switch {
	case n.Style&yaml.TaggedStyle != 0 && !slices.Contains(standardTags, n.Tag):
		return yamlValue{}, missingQuotes("!")
	case n.Anchor != "" && n.Value == "" && n.Style == 0:
		return yamlValue{}, missingQuotes("&")
	case n.Tag == "!!null":
		return yamlValue{Line: n.Line, isPlain: n.Style == 0, isNull: true}, nil
	}
	return yamlValue{Text: n.Value, Line: n.Line, isPlain: n.Style == 0}, nil
}

// add appends a value to the key name.
func (f *yamlFlattener) add(name string, v yamlValue) {
	name = cmp.Or(f.flags[name], name)
	switch s := f.byName[name]; {
	case s == nil:
		s = &ConfigEntry{Name: name, Values: []yamlValue{v}}
		f.all, f.byName[name] = append(f.all, s), s
	case v.isMerged == s.Values[0].isMerged:
		s.Values = append(s.Values, v)
	case !v.isMerged:
		s.Values = []yamlValue{v}
	}
}
