package main

import (
	"bytes"
	"flag"
	"regexp"
	"strings"
	"testing"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/edge"
)

// The overview fits a terminal of 80 columns, and names only flags that exist.
func TestOverviewFitsOneScreen(t *testing.T) {
	lines := strings.Split(strings.TrimSpace(overviewHelp), "\n")
	if len(lines) > 23 {
		t.Errorf("%d lines: the prompt needs the last of 24", len(lines))
	}
	for _, l := range lines {
		if len(l) > 80 {
			t.Errorf("%d columns: %s", len(l), l)
		}
	}
	fs := edge.NewConfig("weir").Flags
	for _, m := range regexp.MustCompile(`(?:^|\s)-([a-z][a-z.-]*)`).FindAllStringSubmatch(overviewHelp, -1) {
		if m[1] != "h" && fs.Lookup(m[1]) == nil {
			t.Errorf("there is no flag -%s", m[1])
		}
	}
}

func TestEachFlagIsInOneGroup(t *testing.T) {
	edge.NewConfig("weir").Flags.VisitAll(func(f *flag.Flag) {
		in := 0
		for _, g := range flagGroups {
			if g.has(f.Name) {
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
	printOptions(&out, cli.NewHelp(fs, "", "").Options)
	lines := strings.Split(out.String(), "\n")
	if words := strings.Join(strings.Fields(out.String()), " "); lines[0] != "  -cache.dir folder" || !strings.HasSuffix(words, "at the end. Default: /x") {
		t.Errorf("%s", &out)
	}
	for _, l := range lines {
		if len(l) > 80 {
			t.Errorf("%d columns: %s", len(l), l)
		}
	}
}
