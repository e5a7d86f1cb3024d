package cmdline

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/edge"
	"weir/proxy"
)

var modeNamePattern = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)

// checkModes returns the errors in the custom modes of a build.
func checkModes(custom cli.Modes) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(custom)) {
		if err := checkMode(name, custom[name]); err != nil {
			errs = append(errs, fmt.Errorf("custom mode %q: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// checkMode keeps a mode's flags below its name, so that they collide with no flag of any command.
func checkMode(name string, register proxy.ModeRegistrar) error {
	switch {
	case !modeNamePattern.MatchString(name):
		return errors.New("the name must begin with a lowercase letter, and have only those, digits and hyphens")
	case slices.Contains(reservedNames(), name):
		return errors.New("the name is that of a built-in mode, component, command or flag; choose another")
	case register == nil:
		return errors.New("the registrar is nil")
	}
	fs := flag.NewFlagSet(name, flag.ContinueOnError)
	var errs []error
	if register(fs) == nil {
		errs = append(errs, errors.New("the registrar returned no builder"))
	}
	fs.VisitAll(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, name+".") {
			errs = append(errs, fmt.Errorf("the flag -%s must begin with %q", f.Name, name+"."))
		}
	})
	return errors.Join(errs...)
}

// reservedNames returns the names that already mean a help topic, a top-level YAML key or a part of an edge.
func reservedNames() []string {
	names := slices.Concat([]string{"all", "h", "expand"}, edge.PartNames, slices.Collect(maps.Keys(commands())))
	for _, g := range FlagGroups {
		names = append(names, g.Name)
	}
	for _, o := range edge.Help(edge.NewConfig("weir").Flags).Options {
		first, _, _ := strings.Cut(o.Name, ".")
		names = append(names, first)
	}
	return names
}

// customGroups returns a section of the help for each custom mode.
func customGroups(custom cli.Modes) (groups []FlagGroup) {
	for _, name := range slices.Sorted(maps.Keys(custom)) {
		groups = append(groups, FlagGroup{name, "Custom mode " + name, []string{name}})
	}
	return groups
}
