package hlssource

import (
	"context"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// TCP starts slowly after each pause or timeout. At a distant server, a segment may therefore take longer than it
// plays, although the link has room. Several segments are then fetched at once.
const (
	maxAhead = 3 // segments beside the next one, which together have its size limit
	// minAheadLatency is the time to a response header from which a server counts as distant.
	minAheadLatency = 100 * time.Millisecond
	// aheadTTL is how long that lasts after a slow segment.
	aheadTTL = time.Minute
)

// An aheadKey identifies a segment across reloads, which may renew the token in its query.
type aheadKey struct {
	variant  int
	sequence uint64
	path     string
}

func (l *playlistFollower) aheadKeyOf(sequence uint64) aheadKey {
	path, _, _ := strings.Cut(l.latest.Segments[sequence-l.latest.First()].URI, "?")
	return aheadKey{l.variants.current, sequence, path}
}

// A readAhead holds the downloads that have started before their turn.
type readAhead struct {
	running   map[aheadKey]aheadDownload
	isRefused bool // one has failed, so the server may limit connections
}

type aheadDownload struct {
	cancel context.CancelFunc
	data   chan []byte // closed when the download has ended; empty after an error
}

// fetchAhead starts the downloads that follow the next one, if the server is distant and slow.
func (l *playlistFollower) fetchAhead(ctx context.Context) {
	isSlow := time.Since(l.LastProgress()) < aheadTTL && time.Duration(l.progress.latency.Load()) >= minAheadLatency
	canStart := isSlow && l.gate == nil && !l.ahead.isRefused
	var wanted []aheadKey
	for n := l.next; n < min(l.next+1+maxAhead, l.latest.Next()); n++ {
		key := l.aheadKeyOf(n)
		wanted = append(wanted, key)
		_, isRunning := l.ahead.running[key]
		isNeeded := n > l.next && !isRunning && !l.latest.Segments[n-l.latest.First()].Gap
		if canStart && isNeeded {
			l.ahead.running[key] = l.startAhead(ctx, l.downloadOf(n, l.maxBytes/maxAhead))
		}
	}
	l.ahead.keep(wanted)
}

func (l *playlistFollower) startAhead(ctx context.Context, d download) aheadDownload {
	ctx, cancel := context.WithCancel(ctx)
	a := aheadDownload{cancel, make(chan []byte, 1)}
	go func() {
		defer close(a.data)
		defer proxy.Recover(l.client.Log, proxy.ScopeSource, nil)
		if data, err := l.download(ctx, d, nil); err == nil {
			a.data <- data
		}
	}()
	return a
}

// take waits for a download. It returns nil if there is none, or if it has failed.
func (r *readAhead) take(ctx context.Context, key aheadKey) []byte {
	a, ok := r.running[key]
	if !ok {
		return nil
	}
	delete(r.running, key)
	defer a.cancel()
	defer context.AfterFunc(ctx, a.cancel)()
	data := <-a.data
	if data == nil && ctx.Err() == nil {
		r.isRefused = true
	}
	return data
}

// keep ends all other downloads.
func (r *readAhead) keep(wanted []aheadKey) {
	for key, a := range r.running {
		if !slices.Contains(wanted, key) {
			a.cancel()
			<-a.data
			delete(r.running, key)
		}
	}
}
