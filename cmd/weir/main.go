// Command weir is a streaming proxy between audio and video viewers and origin servers. Without a subcommand it runs an
// edge; see the README and weir -h.
package main

import (
	"os"

	"weir/cmd/weir/internal/cmdline"
)

// version is set for releases with -ldflags "-X main.version=…".
var version string

func main() { os.Exit(cmdline.Run(version)) }
