package protocol

import (
	"weir/splitter/internal/fetch"
	"weir/splitter/internal/live"
	"weir/splitter/internal/protocol/hls"
	"weir/splitter/internal/protocol/progressive"
	"weir/splitter/internal/protocol/udp"
)

// A registration describes what one protocol package contributes. Every field is optional.
type registration struct {
	schemes map[string]live.OpenFunc // sources, by URL scheme
	formats []fetch.Format           // sources at HTTP URLs, which are recognized by their content
}

// protocols is the one list of protocols. Formats and routes are matched in this order.
var protocols = []registration{
	{formats: []fetch.Format{progressive.TSFormat, progressive.RadioFormat}},
	{formats: []fetch.Format{hls.Format}},
	{
		schemes: map[string]live.OpenFunc{"udp": udp.OpenTS, "rtp": udp.OpenTS, "file": udp.OpenSDPFile},
		formats: []fetch.Format{udp.SDPFormat},
	},
}
