package load

import (
	"context"
	"net/url"
	"sync"

	"weir/cmd/weir/answer"
)

// hear plays the sound of a playlist beside the pictures, until it is told to stop. Without sound the pictures go on: what has
// failed is counted.
func (p *hlsPlayer) playAudio(ctx context.Context, list *url.URL) (stop func()) {
	audio := &httpClient{url: p.url, http: p.http, buf: make([]byte, answer.ChunkSize), maxLatencies: p.maxLatencies, start: p.start}
	p.audio.Store(audio)
	ctx, cancel := context.WithCancel(ctx)
	var playing sync.WaitGroup
	playing.Go(func() {
		player := &hlsPlayer{httpClient: audio, list: list}
		if first, err := player.reload(ctx, resource{url: list}); err == nil {
			player.follow(ctx, first) //nolint:errcheck // it is counted
		}
	})
	return func() {
		cancel()
		playing.Wait()
	}
}

// hear adds what the sound of the same viewer took. Segments and parts are those of the pictures, and who waits for both waits
// for the later one.
func (r *clientStats) addAudio(audio clientStats) {
	r.requests += audio.requests
	r.latencies = append(r.latencies, audio.latencies...)
	for reason, n := range audio.errors {
		r.errors = r.errors.with(reason, n)
	}
	if audio.stallTime > r.stallTime {
		r.stalls, r.stallTime = audio.stalls, audio.stallTime
	}
}
