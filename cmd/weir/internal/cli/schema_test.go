package cli

import (
	"strings"
	"testing"
)

// FuzzStructuredEntries checks that no file, however its aliases loop, makes the reader of entries panic or hang.
func FuzzStructuredEntries(f *testing.F) {
	f.Add("s: {/a: {url: [x, y], backups: [{url: z}], on: yes, h: {a: b}, password: '$${'}}")
	f.Add("s: &a {/a: {<<: *a}, <<: *a}")
	f.Add("s: [&a {path: a, url: *a, backups: [*a], <<: [*a, b]}]")
	schema := &YAMLFlagSchema{Path: EscapedPath, TargetKey: "url", Fields: []SchemaField{
		{Key: "on", Kind: Switch}, {Key: "h", Kind: Headers}, {Key: "password", Kind: Credential},
		{Key: "backups", Kind: Backups, Item: &YAMLFlagSchema{TargetKey: "url"}},
	}}
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, "file:") || strings.Contains(text, `\`) {
			t.Skip("it could name any file")
		}
		r := &yamlFlattener{
			flags: map[string]string{"s": "s"}, schemas: map[string]*YAMLFlagSchema{"s": schema},
			expander: &envVarExpander{},
		}
		r.readSettings([]byte(text)) //nolint:errcheck // any error will do
	})
}
