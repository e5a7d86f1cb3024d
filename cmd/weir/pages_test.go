package main

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"weir/cmd/weir/internal/command/agent"
	"weir/cmd/weir/internal/command/cmdline"
	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	proxytest.Must(t, err)
	return string(text)
}

// glob returns the files that match a pattern below the repository's root. There must be one.
func glob(t *testing.T, pattern string) []string {
	t.Helper()
	files, err := filepath.Glob(harness.RepoPath(pattern))
	if len(files) == 0 {
		t.Fatalf("no file matches %s (%v)", pattern, err)
	}
	return files
}

// repoFiles returns the repository's files whose names match a regular expression, without build outputs.
func repoFiles(t *testing.T, pattern string) (files []string) {
	t.Helper()
	root, name := harness.RepoPath("."), regexp.MustCompile(pattern)
	skipped := []string{filepath.Join(root, ".git"), filepath.Join(root, "build"), filepath.Join(root, "dist")}
	proxytest.Must(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains(skipped, path):
			return fs.SkipDir
		case !d.IsDir() && name.MatchString(d.Name()):
			files = append(files, path)
		}
		return nil
	}))
	return files
}

func markdownFiles(t *testing.T) []string { return repoFiles(t, `\.md$`) }

var (
	linkPattern       = regexp.MustCompile(`\]\(([^):]*)\)`)
	manualLinkPattern = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
	goFilePattern     = regexp.MustCompile("`([a-z_]+\\.go)`")
	codeBlockPattern  = regexp.MustCompile("(?s)```.*?```")
	headingPattern    = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor       = regexp.MustCompile(`[^a-z0-9 _-]`)
)

// anchors returns the fragment identifiers of a page's headings.
func anchors(page string) (all []string) {
	for _, h := range headingPattern.FindAllStringSubmatch(codeBlockPattern.ReplaceAllString(page, ""), -1) {
		all = append(all, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-"))
	}
	return all
}

// checkLink checks that a link in file leads from dir to a file or directory, and to one of its headings.
func checkLink(t *testing.T, file, dir, link string) {
	t.Helper()
	to, anchor, _ := strings.Cut(link, "#")
	target := file
	if to != "" {
		target = filepath.Join(dir, to)
	}
	if _, err := os.Stat(target); err != nil {
		t.Errorf("%s links to %s, which does not exist", file, link)
	} else if anchor != "" && !slices.Contains(anchors(readText(t, target)), anchor) {
		t.Errorf("%s links to %s, which has no such heading", file, link)
	}
}

// Every relative link resolves, and every Go file that a page names exists.
func TestPagesHaveNoBrokenLinks(t *testing.T) {
	t.Parallel()
	sources := map[string]bool{}
	for _, file := range repoFiles(t, `\.go$`) {
		sources[filepath.Base(file)] = true
	}
	for _, file := range markdownFiles(t) {
		page := readText(t, file)
		for _, m := range linkPattern.FindAllStringSubmatch(page, -1) {
			checkLink(t, file, filepath.Dir(file), m[1])
		}
		for _, m := range goFilePattern.FindAllStringSubmatch(page, -1) {
			if !sources[m[1]] {
				t.Errorf("%s names %s, which does not exist", file, m[1])
			}
		}
	}
}

// Messages, comments, web pages, alert rules and deployment files name only pages that exist.
func TestCodeHasNoBrokenLinks(t *testing.T) {
	t.Parallel()
	for _, file := range repoFiles(t, `\.(go|js|html|json|ya?ml|txt|txtar|sh|conf|cfg|service)$|^(Make|Docker)file$`) {
		text := readText(t, file)
		if !strings.Contains(text, "docs/") { // much faster than the pattern
			continue
		}
		for _, link := range manualLinkPattern.FindAllString(text, -1) {
			checkLink(t, file, harness.RepoPath("."), link)
		}
	}
}

func TestIndexListsEveryUserPage(t *testing.T) {
	index := readText(t, harness.RepoPath("docs/README.md"))
	for _, dir := range []string{"guides", "migrate", "reference"} {
		for _, file := range glob(t, "docs/"+dir+"/*.md") {
			if link := dir + "/" + filepath.Base(file); !strings.Contains(index, "("+link+")") {
				t.Errorf("docs/README.md does not link to %s", link)
			}
		}
	}
}

func TestGuidesAreShort(t *testing.T) {
	for _, file := range glob(t, "docs/guides/*.md") {
		if n := len(strings.Fields(readText(t, file))); n > 500 {
			t.Errorf("%s has %d words, want at most 500; move special cases to the reference", file, n)
		}
	}
}

func TestPagesNameOnlyExistingFlags(t *testing.T) {
	t.Parallel()
	var prefixes []string
	for _, g := range cmdline.FlagGroups {
		prefixes = append(prefixes, g.Prefixes...)
	}
	form := regexp.MustCompile("[`( ]-((?:" + strings.Join(prefixes, "|") + `)\.[a-z][a-z0-9-]*)`)
	removedColumn := regexp.MustCompile("(?m)^\\| `-\\S+` ")
	edgeFlags, agentFlags := edge.NewConfig("weir").Flags, agent.NewConfig().Flags
	for _, file := range markdownFiles(t) {
		page, err := os.ReadFile(file)
		proxytest.Must(t, err)
		if filepath.Base(file) == "CHANGELOG.md" {
			page = removedColumn.ReplaceAll(page, nil)
		}
		for _, m := range form.FindAllSubmatch(page, -1) {
			if edgeFlags.Lookup(string(m[1])) == nil && agentFlags.Lookup(string(m[1])) == nil {
				t.Errorf("%s: unknown flag -%s", file, m[1])
			}
		}
	}
}

func TestPagesShowValidConfigurations(t *testing.T) {
	t.Parallel()
	for _, file := range markdownFiles(t) {
		page, err := os.ReadFile(file)
		proxytest.Must(t, err)
		for _, block := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(page, -1) {
			if regexp.MustCompile(`^# (values\.yaml|config\.yml)`).Match(block[1]) { // of Helm, or of Frigate
				continue
			}
			text := regexp.MustCompile(`\$\{[^}]+\}`).ReplaceAll(block[1], []byte("a-long-secret"))
			c := edge.NewConfig("weir")
			err := c.Parse([]string{"-config", proxytest.File(t, "weir.yaml", text)})
			if err = cmp.Or(err, c.Origins.Validate()); err != nil {
				t.Errorf("%s: %v in\n%s", file, err, block[1])
			}
		}
	}
}

// The packaged configuration sets nothing, and is valid with all of its examples enabled.
func TestPackagedConfiguration(t *testing.T) {
	t.Setenv("CAM_PASSWORD", "secret")
	text, err := os.ReadFile(harness.RepoPath("deploy/package/weir.yaml"))
	proxytest.Must(t, err)
	if setting := regexp.MustCompile(`(?m)^[^#\n].*`).Find(text); setting != nil {
		t.Errorf("%q is not commented out", setting)
	}
	enabled := regexp.MustCompile(`(?m)^#(\w|  )`).ReplaceAll(text, []byte("$1"))
	c := edge.NewConfig("weir")
	proxytest.Must(t, c.Parse([]string{"-config", proxytest.File(t, "weir.yaml", enabled)}))
	proxytest.Must(t, c.Origins.Validate())
}

// sourceText returns the contents of all files in the repository whose name satisfies match.
func sourceText(t *testing.T, match func(name string) bool) string {
	t.Helper()
	var all strings.Builder
	proxytest.Must(t, filepath.WalkDir(filepath.Join("..", ".."), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !match(d.Name()) {
			return err
		}
		text, err := os.ReadFile(path)
		all.Write(text)
		return err
	}))
	return all.String()
}

// Users search the troubleshooting page for a message, so each one in the first column must match the code.
func TestTroubleshootingQuotesExistingMessages(t *testing.T) {
	t.Parallel()
	source := sourceText(t, func(name string) bool {
		return strings.HasSuffix(name, ".js") || strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go")
	})
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "troubleshooting.md"))
	proxytest.Must(t, err)
	for _, cell := range regexp.MustCompile(`(?m)^\|[^|]*`).FindAllString(string(page), -1) {
		for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cell, -1) {
			if !strings.Contains(source, m[1]) {
				t.Errorf("troubleshooting.md quotes %q, which is not in the code", m[1])
			}
		}
	}
}

func TestBoundsPageNamesExistingTests(t *testing.T) {
	t.Parallel()
	tests := sourceText(t, func(name string) bool { return strings.HasSuffix(name, "_test.go") })
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "design", "bounds.md"))
	proxytest.Must(t, err)
	for _, name := range regexp.MustCompile(`\b(Test|Fuzz)[A-Z]\w+`).FindAllString(string(page), -1) {
		if !strings.Contains(tests, "func "+name+"(") {
			t.Errorf("bounds.md names %s, which does not exist", name)
		}
	}
}
