package rtmp

import (
	"context"

	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
)

// FLVFormat reads a continuous FLV response.
var FLVFormat = fetch.StreamFormat{Matches: (*fetch.ProbedResponse).IsFLV, Open: openFLV, IsContinuous: true}

func openFLV(ctx context.Context, res *fetch.ProbedResponse) (live.Source, error) {
	if res.IsFile() {
		return nil, live.BadSourcef("the URL is a file of %d bytes, not a live stream", res.ContentLength)
	}
	tags := flv.NewReader(res.Reader)
	if err := tags.SkipHeader(); err != nil {
		return nil, cause(ctx, err)
	}
	s := &source{stream: flv.Stream{Tags: tags}, abort: res.Cancel}
	s.expect(res.Client.Expected, res.Client.Log, res.Client.Feed.Warn)
	s.stream.Demuxer.OnReplay = res.Client.Cadence.NoteReplay
	return s.open(ctx)
}
