package cmdline

import (
	"bytes"
	"flag"
	"regexp"
	"slices"
	"strings"
	"testing"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/edge"
)

// The overview fits a terminal of 80 columns, names only flags that exist, and describes every command.
func TestOverview(t *testing.T) {
	for l := range strings.Lines(overview(nil)) {
		if len(l) > 80 {
			t.Errorf("%d columns: %s", len(l), l)
		}
	}
	fs := edge.NewConfig("weir").Flags
	for _, m := range regexp.MustCompile(`(?:^|\s)-([a-z][a-z0-9.-]*)`).FindAllStringSubmatch(CommonFlags, -1) {
		if fs.Lookup(m[1]) == nil {
			t.Errorf("unknown flag -%s", m[1])
		}
	}
	for name := range commands() {
		if !regexp.MustCompile(`(?m)^  ` + name + ` +\w`).MatchString(overview(nil)) {
			t.Errorf("no description of weir %s", name)
		}
	}
}

func TestHelpSortsFlagsByName(t *testing.T) {
	var names []string
	for _, o := range edge.Help(edge.NewConfig("weir").Flags).Options {
		names = append(names, o.Name)
	}
	if !slices.IsSorted(names) || !slices.Contains(names, "vod") {
		t.Errorf("the help lists %q", names)
	}
}

func TestEachFlagIsInOneGroup(t *testing.T) {
	edge.NewConfig("weir").Flags.VisitAll(func(f *flag.Flag) {
		in := 0
		for _, g := range FlagGroups {
			if g.Has(f.Name) {
				in++
			}
		}
		if in != 1 {
			t.Errorf("-%s is in %d groups", f.Name, in)
		}
	})
}

func TestOptionsWrapAt80Columns(t *testing.T) {
	fs := flag.NewFlagSet("x", flag.ContinueOnError)
	fs.String("cache.dir", "/x", "`folder` of words "+strings.Repeat("and words ", 12)+"at the end")
	var out bytes.Buffer
	printOptions(&out, cli.NewCommandHelp(fs, "", "").Options)
	lines := strings.Split(out.String(), "\n")
	if words := strings.Join(strings.Fields(out.String()), " "); lines[0] != "  -cache.dir folder" ||
		!strings.HasSuffix(words, "at the end. Default: /x") {
		t.Errorf("%s", &out)
	}
	for _, l := range lines {
		if len(l) > 80 {
			t.Errorf("%d columns: %s", len(l), l)
		}
	}
}

func TestSampleConfigurationHasOnlyFlags(t *testing.T) {
	fs := edge.NewConfig("weir").Flags
	for _, m := range regexp.MustCompile(`(?m)^#([a-z]\S*):`).FindAllStringSubmatch(edge.CommentedConfig(fs), -1) {
		if fs.Lookup(m[1]) == nil {
			t.Errorf("the sample configuration has the unknown key %s", m[1])
		}
	}
}
