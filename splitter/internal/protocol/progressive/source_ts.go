package progressive

import (
	"context"

	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
)

// TSFormat reads a continuous MPEG-TS response.
var TSFormat = fetch.StreamFormat{
	Matches: func(res *fetch.ProbedResponse) bool { _, ok := tsrtp.Find(res.Head); return ok },
	Open: func(_ context.Context, res *fetch.ProbedResponse) (live.Source, error) {
		if res.IsFile() {
			return nil, live.BadSourcef("the URL is a file of %d bytes, not a live stream", res.ContentLength)
		}
		return &fetch.TSSource{
			Packetizer: tsrtp.NewPacketizer(true), Reader: res.Reader, Name: "the response", Interrupt: res.Cancel,
			Release: func() { res.Body.Close() }, Bursts: newBurstPacer(res.Client),
		}, nil
	},
	IsContinuous: true,
}

// newBurstPacer paces the initial burst of a feed's first connection too. A reconnect skips that burst, and the viewers
// of an origin's shared response already have it.
func newBurstPacer(c *fetch.SourceHTTPClient) *fetch.BurstPacer {
	b := &fetch.BurstPacer{Cadence: c.Cadence}
	if f := c.Feed; f != nil && !f.IsOpen() && !f.IsResponse() {
		b.CatchUp(c.Cadence.Now())
	}
	return b
}
