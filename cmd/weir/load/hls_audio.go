package load

import (
	"context"
	"net/url"
	"sync"

	"weir/cmd/weir/answer"
)

// playAudio plays a separate audio rendition until stop is called. If it fails, the errors are counted and video
// continues.
func (p *hlsPlayer) playAudio(ctx context.Context, list *url.URL) (stop func()) {
	audio := &httpClient{
		url: p.url, http: p.http, buf: make([]byte, answer.ChunkSize), maxLatencies: p.maxLatencies, start: p.start,
	}
	p.audio.Store(audio)
	ctx, cancel := context.WithCancel(ctx)
	var playing sync.WaitGroup
	playing.Go(func() {
		player := &hlsPlayer{httpClient: audio, list: list}
		if first, err := player.reload(ctx, fetchTarget{url: list}); err == nil {
			player.follow(ctx, first) //nolint:errcheck // the errors are counted
		}
	})
	return func() {
		cancel()
		playing.Wait()
	}
}

// addAudio adds the statistics of a viewer's audio rendition to those of its video. It does not add segment and part
// counts, and it keeps the stalls of whichever rendition stalled longer.
func (s *clientStats) addAudio(audio clientStats) {
	s.requests += audio.requests
	s.latencies = append(s.latencies, audio.latencies...)
	for reason, n := range audio.errors {
		s.errors = s.errors.with(reason, n)
	}
	if audio.stallTime > s.stallTime {
		s.stalls, s.stallTime = audio.stalls, audio.stallTime
	}
}
