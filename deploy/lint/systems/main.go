// Systems type-checks the module for macOS, Windows and 32-bit ARM, skipping the function bodies of dependencies. It
// compiles nothing, because a cross-build with a cold cache takes a minute and a half per system.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

var architectures = map[string]string{"darwin": "arm64", "windows": "amd64", "linux": "arm"}

func main() {
	here, err := os.Getwd()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	bad := false
	for _, system := range []string{"darwin", "windows", "linux"} {
		all, err := packages.Load(&packages.Config{
			Mode: packages.NeedName | packages.NeedFiles | packages.NeedCompiledGoFiles | packages.NeedImports |
				packages.NeedDeps | packages.NeedTypes | packages.NeedSyntax,
			Env: append(os.Environ(), "GOOS="+system, "GOARCH="+architectures[system], "CGO_ENABLED=0", "GOFLAGS="),
			ParseFile: func(set *token.FileSet, name string, text []byte) (*ast.File, error) {
				file, err := parser.ParseFile(set, name, text, parser.SkipObjectResolution)
				if !strings.HasPrefix(name, here) {
					dropBodies(file)
				}
				return file, err
			},
		}, "./...")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		packages.Visit(all, nil, func(p *packages.Package) {
			var found []error
			if slices.Contains(all, p) {
				for _, err := range p.Errors {
					found = append(found, err)
				}
			} else {
				for _, err := range p.TypeErrors {
					if !err.Soft { // soft errors are imports left unused by dropping the bodies
						found = append(found, err)
					}
				}
			}
			for _, err := range found {
				fmt.Fprintf(os.Stderr, "%s: %v\n", system, err)
				bad = true
			}
		})
	}
	if bad {
		os.Exit(1)
	}
}

// dropBodies removes the function bodies from a dependency's file, because only its types matter.
func dropBodies(file *ast.File) {
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			f.Body = nil
		}
	}
}
