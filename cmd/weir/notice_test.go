//go:build e2e

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const noticeHeader = `Weir's binaries and web pages contain the software below. Distribute this file with them.

The Go modules are unmodified. "go version -m weir" prints their versions, and "go mod download MODULE@VERSION" gets
their source code. Files that a module has copied from Go are under the license of the Go standard library.

"make docs" generates this file.

`

// TestNotice checks that NOTICE has the license of everything in the binaries of all platforms. With -update, it
// rewrites the file.
func TestNotice(t *testing.T) {
	t.Parallel()
	c := components{}
	for _, goos := range []string{"linux", "darwin", "windows"} {
		for _, p := range linkedPackages(t, goos) {
			c.addPackage(t, p)
		}
	}
	// Some distributions move the LICENSE out of GOROOT. The Go project's modules have the same one.
	c["Go standard library"] = c["golang.org/x/sys"]
	want, file := c.notice(t), harness.RepoPath("NOTICE")
	if *update {
		proxytest.Must(t, os.WriteFile(file, []byte(want), 0o644))
	}
	if got, err := os.ReadFile(file); string(got) != want {
		t.Errorf("NOTICE is out of date (%v): run make docs", err)
	}
}

// A linkedPackage is an entry of go list -json.
type linkedPackage struct {
	ImportPath, Dir string
	EmbedFiles      []string
	Module          *struct { // nil in the standard library
		Path, Dir string
		Main      bool
	}
}

func linkedPackages(t *testing.T, goos string) (all []linkedPackage) {
	t.Helper()
	cmd := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,EmbedFiles,Module", ".")
	cmd.Env = append(os.Environ(), "GOOS="+goos, "CGO_ENABLED=0")
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	proxytest.Must(t, err)
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p linkedPackage
		proxytest.Must(t, d.Decode(&p))
		all = append(all, p)
	}
	return all
}

// components maps the name of each module or script to its license texts and notices, by their file names.
type components map[string]map[string]string

var licenseFilePattern = regexp.MustCompile(`^(LICEN[CS]E|COPYING|NOTICE)`)

func (c components) addPackage(t *testing.T, p linkedPackage) {
	t.Helper()
	switch {
	case p.Module == nil:
	case p.Module.Main:
		c.addScripts(t, p)
	case p.ImportPath == "github.com/benburkert/openpgp/aes/keywrap": // its module has no license file
		header, _, _ := strings.Cut(readLicense(t, p.Dir, "keywrap.go"), "\n\n")
		c[p.ImportPath] = map[string]string{"LICENSE": regexp.MustCompile(`(?m)^// ?`).ReplaceAllString(header, "")}
	default:
		texts := licensesAbove(t, p)
		if len(texts) == 0 {
			t.Errorf("%s has no license file", p.ImportPath)
		}
		maps.Copy(texts, c[p.Module.Path])
		c[p.Module.Path] = texts
	}
}

// licensesAbove returns the license files in the directories from a package up to the root of its module.
func licensesAbove(t *testing.T, p linkedPackage) map[string]string {
	t.Helper()
	texts := map[string]string{}
	for dir := p.Dir; len(dir) >= len(p.Module.Dir); dir = filepath.Dir(dir) {
		entries, err := os.ReadDir(dir)
		proxytest.Must(t, err)
		for _, e := range entries {
			if !e.IsDir() && licenseFilePattern.MatchString(e.Name()) {
				texts[filepath.Join(dir, e.Name())] = readLicense(t, dir, e.Name())
			}
		}
	}
	return texts
}

// addScripts adds the libraries that a package embeds for the pages. NAME.min.js needs NAME.LICENSE.txt beside it.
func (c components) addScripts(t *testing.T, p linkedPackage) {
	t.Helper()
	for _, file := range p.EmbedFiles {
		dir, base := path.Split(file)
		name, kind, _ := strings.Cut(base, ".")
		if strings.Contains(base, ".min.") || kind == "LICENSE.txt" {
			c[name+" (JavaScript)"] = map[string]string{"LICENSE": readLicense(t, p.Dir, dir+name+".LICENSE.txt")}
		}
	}
}

// readLicense returns a file's text without trailing white space on its lines.
func readLicense(t *testing.T, dir, name string) string {
	t.Helper()
	text := readText(t, filepath.Join(dir, name))
	return strings.Trim(regexp.MustCompile(`(?m)[ \t\r]+$`).ReplaceAllString(text, ""), "\n")
}

// acceptedLicenses maps the SPDX identifier of each license that Weir can be distributed with to a phrase of it.
var acceptedLicenses = map[string]string{
	"Apache-2.0":   "Apache License, Version 2.0",
	"BSD-2-Clause": "provided with the distribution. THIS SOFTWARE",
	"BSD-3-Clause": "to endorse or promote products",
	"ISC":          "distribute this software for any purpose with or without fee",
	"MIT":          "Permission is hereby granted, free of charge",
	"MPL-2.0":      "Mozilla Public License, version 2.0",
}

// notice returns a table of the components, followed by each distinct text with the components that have it.
func (c components) notice(t *testing.T) string {
	t.Helper()
	var b strings.Builder
	b.WriteString(noticeHeader)
	var distinct []string
	users := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(c)) {
		texts := slices.Compact(slices.Sorted(maps.Values(c[name])))
		ids := licenseIDs(strings.Join(texts, " "))
		if len(ids) == 0 {
			t.Errorf("%s has none of the accepted licenses", name)
		}
		fmt.Fprintf(&b, "%-46s%s\n", name, strings.Join(ids, ", "))
		for _, text := range texts {
			key := wording(text)
			if users[key] == nil {
				distinct = append(distinct, text)
			}
			users[key] = append(users[key], name)
		}
	}
	rule := strings.Repeat("=", 80)
	for _, text := range distinct {
		names := strings.Join(slices.Compact(users[wording(text)]), "\n")
		fmt.Fprintf(&b, "\n%s\n%s\n%[1]s\n\n%[3]s\n", rule, names, text)
	}
	return b.String()
}

func licenseIDs(text string) (ids []string) {
	text = wording(text)
	for id, phrase := range acceptedLicenses {
		if strings.Contains(text, wording(phrase)) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// wording returns the words of a text in lower case, so that copies with another layout are equal.
func wording(text string) string {
	isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	return strings.Join(strings.FieldsFunc(strings.ToLower(text), isSeparator), " ")
}
