// Package weircmd lets another module build the weir program with modes of its own. See docs/guides/custom-mode.md.
package weircmd

import (
	"os"

	"weir/cmd/weir/internal/command/cmdline"
	"weir/proxy"
)

// Main runs the weir command in os.Args, and exits. The program reports the given version or, if that is empty, the
// one that Go has recorded for the main module.
//
// modes holds further modes, by the names with which -mode selects them. A name consists of lowercase letters, digits
// and hyphens, and the name of each flag begins with that of its mode and a dot. Main exits with an error if a mode
// breaks these rules, or has a name that Weir uses itself.
//
// A registrar is called for every reading of the configuration, so it must do nothing but declare flags. Its builder is
// also called to check them, with an Env that has only Dry set.
func Main(version string, modes map[string]proxy.ModeRegistrar) {
	os.Exit(cmdline.Run(version, modes))
}
