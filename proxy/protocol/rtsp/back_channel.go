package rtsp

import (
	"slices"
	"strings"

	"weir/proxy/format/wire"
)

// WithoutBackChannel returns h without the option of Require that asks for a track from the viewer to a camera's
// speaker (ONVIF Streaming §5.3), and reports whether h has it. ONVIF wants 551 from a server without such a track, but
// GStreamer then gives up.
func WithoutBackChannel(h wire.Header) (rest wire.Header, found bool) {
	isBackChannel := func(option string) bool { return strings.Contains(strings.ToLower(option), "backchannel") }
	hasOption := func(f wire.Field) bool { return strings.EqualFold(f.Name, "Require") && isBackChannel(f.Value) }
	if !slices.ContainsFunc(h, hasOption) {
		return h, false
	}
	for _, f := range h {
		if hasOption(f) {
			others := slices.DeleteFunc(strings.Split(f.Value, ","), isBackChannel)
			if len(others) == 0 {
				continue
			}
			f.Value = strings.TrimSpace(strings.Join(others, ","))
		}
		rest = append(rest, f)
	}
	return rest, true
}
