package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// maxScalars is how many values a file may have, maxKey how long a key may be, in bytes:
// aliases can multiply both.
const (
	maxScalars = 100_000
	maxKey     = 1000
)

// tags are those of YAML's own that a value may have. Any other is a value that lacks quotes.
var tags = []string{"!!str", "!!int", "!!float", "!!bool", "!!null", "!!timestamp", "!!binary"}

var errNoSetting = errors.New("must be KEY: VALUE, with a blank behind the colon, as in origin: rtsp://10.0.0.1")

// A setting is a key of the configuration and all values that it has there.
type Setting struct {
	Name   string
	Values []scalar
}

// A scalar is a value as it is written.
type scalar struct {
	Text  string
	Line  int
	plain bool // without quotes: YAML may take it for a number or the like
	null  bool // nothing, ~ or null: text is empty then
	lent  bool // merged from elsewhere (<<): what is written itself comes first
}

// A settingsReader flattens YAML. Sections are parts of their keys' names, between dots.
type settingsReader struct {
	names  map[string]string // of keys that have another one
	all    []*Setting
	found  map[string]*Setting // all by name
	left   int                 // scalars that there is room for
	merges int                 // how deep in merged sections it is
}

// readSettings reads a file of YAML, in the order of its keys. Names say what keys are
// called that go by another name. Only the first document counts; more reports whether
// there is anything behind it.
func readSettings(text []byte, names map[string]string) (all []*Setting, more bool, err error) {
	var root, next yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(text))
	if err := dec.Decode(&root); errors.Is(err, io.EOF) {
		return nil, false, nil
	} else if err != nil {
		return nil, false, explained(err, text)
	}
	r := &settingsReader{names: names, found: map[string]*Setting{}, left: maxScalars}
	if err := r.read("", &root); err != nil {
		return nil, false, err
	}
	err = dec.Decode(&next)
	more = err != nil && !errors.Is(err, io.EOF) || len(next.Content) > 0 && next.Content[0].Tag != "!!null"
	return r.all, more, nil
}

// explained is an error of YAML's without the words that it quotes, for there are secrets
// among them. Those that begin with * or ! mean something else in YAML.
func explained(err error, text []byte) error {
	word := "!"
	if _, name, ok := strings.Cut(err.Error(), "unknown anchor '"); ok {
		word = "*" + strings.TrimSuffix(name, "' referenced")
		err = lacksQuotes(word)
	}
	at := regexp.MustCompile(`(?m)^[^#"'\n]*(?:[:-] +|[\[,] *)` + regexp.QuoteMeta(word)).FindIndex(text)
	if at == nil {
		return err
	}
	return fmt.Errorf("line %d: %w", 1+bytes.Count(text[:at[1]], []byte("\n")), lacksQuotes(word))
}

// lacksQuotes says what is wrong with a word, of which it tells the first character.
func lacksQuotes(word string) error {
	return fmt.Errorf("a value that begins with %c must stand in quotes", word[0])
}

func (r *settingsReader) read(name string, n *yaml.Node) error {
	if r.left--; r.left < 0 || len(name) > maxKey {
		return fmt.Errorf("line %d: more than %d values, or a key of more than %d bytes, with what aliases repeat", n.Line, maxScalars, maxKey)
	}
	switch n.Kind {
	case yaml.MappingNode:
		return r.section(name, n)
	case yaml.AliasNode:
		return r.read(name, n.Alias)
	case yaml.ScalarNode:
		return r.scalar(name, n)
	}
	for _, one := range n.Content {
		if err := r.read(name, one); err != nil {
			return err
		}
	}
	return nil
}

func (r *settingsReader) section(name string, n *yaml.Node) error {
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := pair[0], pair[1]
		if key.Tag == "!!merge" {
			if err := r.merge(name, value); err != nil {
				return err
			}
			continue
		}
		full := key.Value
		if name != "" {
			full = name + "." + full
		}
		if err := r.read(full, value); err != nil {
			return err
		}
	}
	return nil
}

// merge reads one section or several that are merged into another. What the first of them
// says counts, so it is read last.
func (r *settingsReader) merge(name string, n *yaml.Node) error {
	r.merges++
	defer func() { r.merges-- }()
	if n.Kind != yaml.SequenceNode {
		return r.read(name, n)
	}
	for _, one := range slices.Backward(n.Content) {
		if err := r.read(name, one); err != nil {
			return err
		}
	}
	return nil
}

func (r *settingsReader) scalar(name string, n *yaml.Node) error {
	switch {
	case n.Style&yaml.TaggedStyle != 0 && !slices.Contains(tags, n.Tag):
		return fmt.Errorf("line %d: %w", n.Line, lacksQuotes("!"))
	case n.Anchor != "" && n.Value == "" && n.Style == 0:
		return fmt.Errorf("line %d: %w", n.Line, lacksQuotes("&"))
	}
	v := scalar{Text: n.Value, Line: n.Line, plain: n.Style == 0, null: n.Tag == "!!null", lent: r.merges > 0}
	if v.null {
		v.Text = ""
	}
	if other, ok := r.names[name]; ok {
		name = other
	}
	s := r.found[name]
	switch {
	case name == "" && v.null: // a file of comments, or of nothing
	case name == "":
		return fmt.Errorf("line %d: %w", n.Line, errNoSetting)
	case s == nil:
		s = &Setting{Name: name, Values: []scalar{v}}
		r.all, r.found[name] = append(r.all, s), s
	case v.lent == s.Values[0].lent:
		s.Values = append(s.Values, v)
	case !v.lent:
		s.Values = []scalar{v}
	}
	return nil
}
