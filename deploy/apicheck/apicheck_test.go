//go:build e2e

// Package apicheck tests that programs written against released commits still compile.
//
// It reads a release from the Git history, generates a program that uses every exported name, field and method of it,
// and type-checks that program against the working tree. Nothing of the module is compiled.
package apicheck

import (
	"archive/zip"
	"bytes"
	"go/ast"
	"go/parser"
	"go/types"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"weir/proxy/proxytest"
)

const moduleRoot = "../.."

// releases returns the commits whose exported API is a promise.
func releases(t *testing.T) []string {
	list, err := os.ReadFile("../releases.txt")
	proxytest.Must(t, err)
	return regexp.MustCompile(`[0-9a-f]{7,}`).FindAllString(string(list), -1)
}

func TestReleasedAPIStillCompiles(t *testing.T) {
	libraries := libraryImporter(t)
	current := newModule(os.DirFS(moduleRoot), libraries)
	for _, commit := range releases(t) {
		t.Run(commit, func(t *testing.T) {
			program := generateProgram(t, newModule(archive(t, commit), libraries))
			uses := strings.Count(program, "\n")
			if t.Logf("%d uses", uses); uses < 900 {
				t.Error("the release was not read completely")
			}
			for _, problem := range check(t, program, current) {
				t.Error(problem)
			}
		})
	}
}

func TestCheckFindsBreakingChanges(t *testing.T) {
	f := func(released, current string, wantBroken bool) {
		t.Helper()
		load := func(source string) *module {
			return newModule(fstest.MapFS{"p/p.go": {Data: []byte("package p; " + source)}}, nil)
		}
		problems := check(t, generateProgram(t, load(released)), load(current))
		if len(problems) > 0 != wantBroken {
			t.Errorf("%s → %s: problems %q, want some: %v", released, current, problems, wantBroken)
		}
	}
	f("func F(int) {}", "func G(int) {}", true)
	f("func F(int) {}", "func F(string) {}", true)
	f("func F(int) {}", "func F(int, ...bool) {}", false)
	f("const C = 1", "var C = 1", true)
	f("var V int", "var V int64", true)
	f("type T struct{ A int }", "type T struct{ B int }", true)
	f("type T struct{ A int }", "type U struct{ A, B int }; type T = U", false)
	f("type T int; func (T) M() {}", "type T int; func (*T) M() {}", true)
	f("type I interface{ M() }", "type I interface{ M(); N() }", true)
	f("type T[E any] []E", "type U[E any] []E", true)
	f("func F[E any](E) {}", "func G[E any](E) {}", true)
}

// archive returns the files of a commit.
func archive(t *testing.T, commit string) fs.FS {
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		proxytest.Missing(t, "commit "+commit+"; run git fetch --unshallow", "")
	}
	b := run(t, "git", "archive", "--format=zip", "-0", commit)
	files, err := zip.NewReader(bytes.NewReader(b), int64(len(b)))
	proxytest.Must(t, err)
	return files
}

// check type-checks program against m, and returns each error with the line that caused it.
func check(t *testing.T, program string, m *module) (problems []string) {
	file, err := parser.ParseFile(fset, "program.go", program, parser.SkipObjectResolution)
	proxytest.Must(t, err)
	lines := strings.Split(program, "\n")
	conf := types.Config{Importer: m, Error: func(err error) {
		e := err.(types.Error)
		problems = append(problems, e.Msg+"\n\t"+lines[fset.Position(e.Pos).Line-1])
	}}
	conf.Check("program", fset, []*ast.File{file}, nil) //nolint:errcheck // Error receives them all
	return problems
}
