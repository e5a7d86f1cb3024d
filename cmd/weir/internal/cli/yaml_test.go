package cli

import (
	"slices"
	"testing"

	"go.yaml.in/yaml/v3"
)

// FuzzReadSettings checks that settings survive a round trip through flat, quoted YAML.
func FuzzReadSettings(f *testing.F) {
	f.Add("a: [b, c]\na: {d: e}")
	f.Add("a: &x {b: 1}\nc: {<<: *x}")
	f.Add("a: ~\nb: \"\\0 \"\nc: |\n  d\n  e\n---\nf")
	f.Fuzz(func(t *testing.T, text string) {
		all, _, err := new(yamlFlattener).readSettings([]byte(text))
		if err != nil {
			return
		}
		flat, err := yaml.Marshal(marshalSettings(all))
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		again, more, err := new(yamlFlattener).readSettings(flat)
		if err != nil || more > 0 || !slices.EqualFunc(all, again, sameSetting) {
			t.Fatalf("%q is read as %v, and that, written as %q, as %v, %v, %v", text, all, flat, again, more, err)
		}
	})
}

// marshalSettings returns a YAML mapping with a list of quoted values for each key.
func marshalSettings(all []*ConfigEntry) *yaml.Node {
	quoted := func(s string) *yaml.Node {
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s, Style: yaml.DoubleQuotedStyle}
	}
	file := &yaml.Node{Kind: yaml.MappingNode}
	for _, s := range all {
		list := &yaml.Node{Kind: yaml.SequenceNode}
		for _, v := range s.Values {
			list.Content = append(list.Content, quoted(v.Text))
		}
		file.Content = append(file.Content, quoted(s.Name), list)
	}
	return file
}

func sameSetting(a, b *ConfigEntry) bool {
	return a.Name == b.Name && len(a.Values) > 0 && slices.EqualFunc(a.Values, b.Values, func(a, b yamlValue) bool {
		return a.Text == b.Text
	})
}
