package main

import (
	"cmp"
	"runtime/debug"
)

// version is set by the linker for releases (-X main.version=…).
var version string

// release is the version of this binary. A binary that go install made has no version from the
// linker. Go has then recorded the tag of the checkout, or the time and the hash of its commit.
func programVersion() string {
	recorded := ""
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "(devel)" {
		recorded = info.Main.Version
	}
	return cmp.Or(version, recorded, "dev")
}
