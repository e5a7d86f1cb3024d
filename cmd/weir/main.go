// Command weir is a streaming proxy between audio and video viewers and origin servers. Without a subcommand it runs an
// edge; see the README and weir -h.
package main

import "weir/cmd/weir/weircmd"

// version is set for releases with -ldflags "-X main.version=…".
var version string

func main() { weircmd.Main(version, nil) }
