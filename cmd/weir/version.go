package main

import (
	"cmp"
	"runtime/debug"
)

// version is set for releases with -ldflags "-X main.version=…".
var version string

// programVersion returns the version from the linker or else, as after go install, the tag or pseudo-version that Go
// recorded.
func programVersion() string {
	recorded := ""
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "(devel)" {
		recorded = info.Main.Version
	}
	return cmp.Or(version, recorded, "dev")
}
