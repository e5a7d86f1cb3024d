//go:build !linux

package ffmpeg

import "os/exec"

// tieToThread does nothing. If Weir is killed, ffmpeg ends because its pipes close.
func tieToThread(*exec.Cmd) {}
