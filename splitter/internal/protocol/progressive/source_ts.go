package progressive

import (
	"context"
	"time"

	"weir/splitter/internal/fetch"
	"weir/splitter/internal/format/tsrtp"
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
			Release: func() { res.Body.Close() }, PacesBursts: true, Pacer: startPacer(res.Client.Feed),
		}, nil
	},
	IsContinuous: true,
}

// startPacer limits the first connection of a feed to five times real time, so that the first viewers keep up with its
// initial burst. At ten times, the HLS window overtakes a player between two reloads. startPacer returns nil for a
// reconnect, which skips that burst, and for an origin's shared response, whose viewers already have it. f may be nil.
func startPacer(f *live.Feed) *tsrtp.Pacer {
	if f == nil || f.IsOpen() || f.IsResponse() {
		return nil
	}
	return &tsrtp.Pacer{PID: tsrtp.UnknownPID, MaxWait: 200 * time.Millisecond, Speedup: 0.8}
}
