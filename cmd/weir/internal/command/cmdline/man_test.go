package cmdline

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weir/cmd/weir/internal/command/agent"
	"weir/cmd/weir/internal/command/edge"
	"weir/proxy/proxytest"
)

// flagNames returns the names of all flags in fs.
func flagNames(fs *flag.FlagSet) (names []string) {
	fs.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	return names
}

func TestManPageListsAllFlagsAndCommands(t *testing.T) {
	t.Parallel()
	page := manPage(allHelp(nil), "dev")
	for _, name := range append(flagNames(edge.NewConfig("weir").Flags), flagNames(agent.NewConfig().Flags)...) {
		if !regexp.MustCompile(`(\\fB|\(also )\\-` + regexp.QuoteMeta(escapeRoff(name)) +
			`(\\fR|\)).*\n[^.]`).MatchString(page) {
			t.Errorf("the man page lacks -%s", name)
		}
	}
	for name := range commands() {
		if !strings.Contains(page, "\n.SS weir "+name) {
			t.Errorf("the man page lacks weir %s", name)
		}
	}
}

// The sample configuration lists every flag with its default. Uncommenting all of it changes only the origin.
func TestConfigHasTheDefaults(t *testing.T) {
	t.Parallel()
	text := edge.CommentedConfig(edge.NewConfig("weir").Flags)
	file := filepath.Join(t.TempDir(), "weir.yaml")
	read := func(text string) *edge.Config {
		t.Helper()
		c := edge.NewConfig("weir")
		proxytest.Must(t, os.WriteFile(file, []byte(text), 0o600))
		if err := c.Parse([]string{"-config", file}); err != nil {
			t.Fatal(err)
		}
		return c
	}
	if n := len(read(text).Origins.Origins); n != 0 {
		t.Errorf("the unedited sample has %d origins, want none", n)
	}
	c := read(regexp.MustCompile(`(?m)^#([a-z])`).ReplaceAllString(text, "$1"))
	c.Flags.VisitAll(func(f *flag.Flag) {
		if !strings.Contains(text, "\n#"+f.Name+": ") && f.Name != "config" && f.Name != "version" {
			t.Errorf("the sample configuration lacks %s", f.Name)
		}
		if got := f.Value.String(); got != f.DefValue && f.Name != "origin" && f.Name != "config" {
			t.Errorf("%s is %q, want %q", f.Name, got, f.DefValue)
		}
	})
	if got := c.Origins.Origins; len(got) != 1 {
		t.Errorf("origins %q, want one", got)
	}
}
