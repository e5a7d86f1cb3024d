//go:build e2e

package apicheck

import (
	"go/ast"
	"go/types"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"weir/proxy/proxytest"
)

// staticcheck (SA1019, in make lint) finds the uses of deprecated names from other packages. This test finds those
// within the declaring package, which staticcheck allows.
func TestDeprecatedNamesAreUnused(t *testing.T) {
	for _, use := range deprecatedUses(t, newModule(os.DirFS(moduleRoot), libraryImporter(t))) {
		t.Errorf("%s is deprecated", use)
	}
}

func TestDeprecatedUseIsFound(t *testing.T) {
	got := deprecatedUses(t, newModule(fstest.MapFS{
		"p/deprecated.go":      {Data: []byte("package p; type Old = New; func (New) old() {}")},
		"p/deprecated_test.go": {Data: []byte("package p; var _ Old")},
		"p/p.go":               {Data: []byte("package p; type New int; type Embeds struct{ Old }")},
		"p/p_test.go":          {Data: []byte("package p; func f(n New) { n.old() }")},
	}, nil))
	if want := []string{"p/p_test.go:1:30: old"}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

// deprecatedUses returns the places where a package uses a name from its own deprecated.go. An embedded field may use
// an old type name, because that is also the field's name.
func deprecatedUses(t *testing.T, m *module) (uses []string) {
	for _, dir := range m.dirs(t) {
		declaring := path.Join(dir, "deprecated.go")
		if _, err := fs.Stat(m.files, declaring); err != nil {
			continue
		}
		files, err := m.parse(dir, true)
		proxytest.Must(t, err)
		files = slices.DeleteFunc(files, func(f *ast.File) bool { return strings.HasSuffix(f.Name.Name, "_test") })
		info := &types.Info{Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}}
		conf := types.Config{Importer: m, Error: func(error) {}} // libraries that only tests import are missing
		conf.Check(modulePrefix+dir, fset, files, info)          //nolint:errcheck // the compiler reports real errors
		for id, obj := range info.Uses {
			at := fset.Position(id.Pos())
			isExempt := info.Defs[id] != nil || strings.HasPrefix(path.Base(at.Filename), "deprecated")
			if !isExempt && fset.Position(obj.Pos()).Filename == declaring {
				uses = append(uses, at.String()+": "+id.Name)
			}
		}
	}
	slices.Sort(uses)
	return uses
}
