//go:build e2e

package apicheck

import (
	"bytes"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

const modulePrefix = "weir/"

var fset = token.NewFileSet()

// A module is a [types.Importer] that reads the declarations of Weir's packages from source.
type module struct {
	files     fs.FS
	libraries types.Importer
	packages  map[string]*types.Package // by import path
}

func newModule(files fs.FS, libraries types.Importer) *module {
	return &module{files, libraries, map[string]*types.Package{}}
}

// Import implements [types.Importer]. It ignores type errors, because a release may import a library that the module
// no longer requires. Types from such a library are invalid, and their uses go unchecked.
func (m *module) Import(importPath string) (*types.Package, error) {
	dir, ok := strings.CutPrefix(importPath, modulePrefix)
	if !ok {
		return m.libraries.Import(importPath)
	}
	if m.packages[importPath] == nil {
		files, err := m.parse(dir, false)
		if err != nil {
			return nil, err
		}
		conf := types.Config{Importer: m, IgnoreFuncBodies: true, Error: func(error) {}}
		m.packages[importPath], _ = conf.Check(importPath, fset, files, nil)
	}
	return m.packages[importPath], nil
}

// parse returns the Go files in dir that are built on this system.
func (m *module) parse(dir string, withTests bool) (files []*ast.File, err error) {
	entries, err := fs.ReadDir(m.files, dir)
	if err != nil {
		return nil, err
	}
	ctx := build.Default
	ctx.OpenFile = func(name string) (io.ReadCloser, error) { return m.files.Open(name) }
	ctx.JoinPath = path.Join
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if !strings.HasSuffix(name, ".go") || !withTests && strings.HasSuffix(name, "_test.go") {
			continue
		}
		if isBuilt, _ := ctx.MatchFile(dir, e.Name()); !isBuilt {
			continue
		}
		source, err := fs.ReadFile(m.files, name)
		if err != nil {
			return nil, err
		}
		file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	return files, nil
}

// libraryImporter returns an importer for the module's dependencies, which reads them from Go's build cache.
func libraryImporter(t *testing.T) types.Importer {
	const isLibrary = "{{if not (and .Module .Module.Main)}}{{.ImportPath}}{{end}}"
	paths := strings.Fields(string(run(t, "go", "list", "-deps", "-f", isLibrary, "./...")))
	exports := map[string]string{}
	list := run(t, "go", append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)
	for line := range strings.Lines(string(list)) {
		importPath, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[importPath] = file
	}
	return importer.ForCompiler(fset, "gc", func(importPath string) (io.ReadCloser, error) {
		return os.Open(exports[importPath])
	})
}

// run runs a program in the module's root, and returns its output.
func run(t *testing.T, name string, args ...string) []byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = moduleRoot, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, args[0], err, &stderr)
	}
	return out
}

// dirs returns the directories that may contain a package.
func (m *module) dirs(t *testing.T) (dirs []string) {
	proxytest.Must(t, fs.WalkDir(m.files, ".", func(dir string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || dir == "." || !e.IsDir():
		case e.Name() == "testdata" || strings.HasPrefix(e.Name(), ".") || dir == "build":
			return fs.SkipDir
		default:
			dirs = append(dirs, dir)
		}
		return err
	}))
	return dirs
}
