package ctl

import (
	"fmt"
	"strings"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/stream"
)

// pushLines describes a push below the table of weir streams, with one line for each of its streams.
func pushLines(p stream.Push) (text string) {
	if len(p.Streams) == 0 {
		p.Streams = []stream.PushStatus{p.PushStatus}
	}
	for _, s := range p.Streams {
		line := fmt.Sprintf("%s: push %s to %s: %s", s.Path, p.ID, p.Server, s.State)
		switch s.State {
		case stream.PushSending:
			line += fmt.Sprintf(", %.3g Mbit/s", float64(s.Bitrate)/1e6)
		case stream.PushFailed:
			line += ": " + s.LastError
		}
		text += "\n" + strings.Map(cli.SanitizeRune, line)
	}
	return text
}
