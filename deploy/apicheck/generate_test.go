//go:build e2e

package apicheck

import (
	"fmt"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// generateProgram returns the source of a package that uses everything that other modules can import from m.
func generateProgram(t *testing.T, m *module) string {
	g := &generator{paths: map[string]string{}, imports: map[string]bool{}}
	for _, dir := range m.dirs(t) {
		pkg, err := m.Import(modulePrefix + dir)
		proxytest.Must(t, err)
		if pkg.Name() == "main" || isInternal(pkg.Path()) {
			continue
		}
		for _, name := range pkg.Scope().Names() {
			if obj := pkg.Scope().Lookup(name); obj.Exported() {
				g.use(obj)
			}
		}
	}
	program := "package program\n"
	for name := range g.imports {
		program += fmt.Sprintf("import %s %q\n", name, g.paths[name])
	}
	return program + g.body.String()
}

// isInternal reports whether Go keeps other modules from importing a package.
func isInternal(importPath string) bool {
	return strings.Contains(importPath+"/", "/internal/")
}

// A generator writes one declaration per use of an exported name.
type generator struct {
	body    strings.Builder
	paths   map[string]string // import paths by local name
	imports map[string]bool   // local names that body uses
}

var (
	nonWord       = regexp.MustCompile(`\W`)
	qualifiedName = regexp.MustCompile(`\b(_\w+)\.(\w+)`)
)

// qualify is a [types.Qualifier]. Local names of packages begin with an underscore.
func (g *generator) qualify(pkg *types.Package) string {
	name := "_" + nonWord.ReplaceAllString(pkg.Path(), "_")
	g.paths[name] = pkg.Path()
	return name
}

func (g *generator) format(t types.Type) string { return types.TypeString(t, g.qualify) }

// emit adds a declaration, unless it mentions a type that other modules cannot name.
func (g *generator) emit(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	names := qualifiedName.FindAllStringSubmatch(line, -1)
	isHidden := func(m []string) bool { return isInternal(g.paths[m[1]]) || !token.IsExported(m[2]) }
	if slices.ContainsFunc(names, isHidden) || strings.Contains(line, "invalid type") {
		return
	}
	for _, m := range names {
		g.imports[m[1]] = true
	}
	g.body.WriteString(line + "\n")
}

func (g *generator) use(obj types.Object) {
	name := g.qualify(obj.Pkg()) + "." + obj.Name()
	switch obj := obj.(type) {
	case *types.Const:
		g.emit("const _ = %s", name)
	case *types.Var:
		g.emit("var _ *%s = &%s", g.format(obj.Type()), name)
	case *types.Func:
		g.call("", name, obj.Signature())
	case *types.TypeName:
		g.useType(name, obj.Type())
	}
}

func (g *generator) useType(name string, t types.Type) {
	if generic, ok := t.(interface{ TypeParams() *types.TypeParamList }); ok && generic.TypeParams().Len() > 0 {
		declared, passed := g.typeParams(generic.TypeParams())
		g.emit("func _%s(*%s%s) {}", declared, name, passed)
		return
	}
	g.emit("var _ *%s", name)
	receiver, star := types.Type(types.NewPointer(t)), "*"
	switch u := t.Underlying().(type) {
	case *types.Struct:
		for f := range u.Fields() {
			if f.Exported() {
				g.emit("func _(x *%s) *%s { return &x.%s }", name, g.format(f.Type()), f.Name())
			}
		}
	case *types.Interface:
		receiver, star = t, ""
		methods := slices.Collect(u.Methods())
		if !slices.ContainsFunc(methods, func(m *types.Func) bool { return !m.Exported() }) {
			// Existing implementations still satisfy the interface.
			g.emit("var _ %s = (%s)(nil)", name, g.format(types.NewInterfaceType(methods, nil)))
		}
	}
	for m := range types.NewMethodSet(t).Methods() {
		if m.Obj().Exported() {
			g.emit("var _ = %s.%s", name, m.Obj().Name()) // still a method of the value
		}
	}
	for m := range types.NewMethodSet(receiver).Methods() {
		if m.Obj().Exported() {
			g.call("x "+star+name+", ", "x."+m.Obj().Name(), m.Type().(*types.Signature))
		}
	}
}

// typeParams formats a list of type parameters for a declaration and for an instantiation.
func (g *generator) typeParams(list *types.TypeParamList) (declared, passed string) {
	if list.Len() == 0 {
		return "", ""
	}
	for p := range list.TypeParams() {
		declared += fmt.Sprintf("%s %s, ", p, g.format(p.Constraint()))
		passed += p.String() + ", "
	}
	return "[" + declared + "]", "[" + passed + "]"
}

// call emits a function that has the signature sig and forwards to callee.
func (g *generator) call(receiver, callee string, sig *types.Signature) {
	var params, args, results []string
	for i := range sig.Params().Len() {
		params = append(params, fmt.Sprintf("a%d %s", i, g.format(sig.Params().At(i).Type())))
		args = append(args, fmt.Sprintf("a%d", i))
	}
	if sig.Variadic() {
		args[len(args)-1] += "..."
	}
	verb := ""
	for r := range sig.Results().Variables() {
		results, verb = append(results, g.format(r.Type())), "return "
	}
	declared, passed := g.typeParams(sig.TypeParams())
	g.emit("func _%s(%s%s) (%s) { %s%s%s(%s) }", declared, receiver, strings.Join(params, ", "),
		strings.Join(results, ", "), verb, callee, passed, strings.Join(args, ", "))
}
