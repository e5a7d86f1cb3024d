package splitter

import (
	"context"
	"errors"
	"net/url"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/proxy/traffic/uplink"
	"weir/splitter/internal/live"
	"weir/splitter/internal/protocol"
	"weir/splitter/internal/protocol/snapshot"
	"weir/splitter/internal/web"
)

// Running returns the live streams that are being pulled.
func (s *Splitter) Running() []stream.ActiveStream { return s.env.Feeds.Running() }

// PlaybackURLs returns the URLs of a stream by their keys in the API, such as "hls". Each listener has its name as its
// scheme, and a host with a port.
func PlaybackURLs(listeners []url.URL, k stream.Key, tracks []stream.Track) map[string]string {
	return protocol.PlaybackURLs(listeners, k, tracks)
}

// SetRTSPPort makes the player pages offer RTSP URLs with their own host name and port. Call it before Run.
func (s *Splitter) SetRTSPPort(port int) { s.env.Router.RTSPPort = port }

// A Thumbnail is the last keyframe of a source, which its card shows while it is idle.
type Thumbnail = web.Thumbnail

// Thumbnails returns the thumbnails by path.
func (s *Splitter) Thumbnails() map[string]Thumbnail { return s.env.Router.Thumbnails.All() }

// AddThumbnails adds those of an earlier process.
func (s *Splitter) AddThumbnails(all map[string]Thumbnail) {
	for path, t := range all {
		s.env.Router.Thumbnails.Put(path, t)
	}
}

// SRTConnections returns the node's SRT connections, in no particular order.
func (s *Splitter) SRTConnections() []stream.SRTConnection { return s.servers.SRT.List() }

// Snapshot returns the latest keyframe of a running stream. It starts no pull.
func (s *Splitter) Snapshot(ctx context.Context, k stream.Key) (*stream.Snapshot, error) {
	for _, f := range s.env.Feeds.AtPath(k.Path) {
		if f.IsOpen() && f.RedactedQuery() == k.Query {
			return snapshot.Latest(ctx, f)
		}
	}
	return nil, errors.New("the stream is not running")
}

const (
	testPollInterval = 50 * time.Millisecond
	// testTracksTimeout is how long a test waits for enough frames to measure the frame rate.
	testTracksTimeout = 2 * time.Second
)

// A TrialUpstream is a balancer of its own for the source that is being tested.
type TrialUpstream interface {
	proxy.Upstream
	proxy.Origins
	stream.Catalog
	Uplink() *uplink.Scheduler
}

// TestSource pulls path from an upstream until it has a frame, the source fails, or ctx is done. The pull has a
// registry of its own, so it appears in no status, metric or event.
func (s *Splitter) TestSource(ctx context.Context, from TrialUpstream, path string) stream.SourceTestResult {
	feeds := live.NewRegistry(live.RegistryConfig{
		Origins: from, Catalog: from, Uplink: from.Uplink(),
		Pull: s.newPuller().Pull, Pool: s.pool, Upstream: from, Peers: proxy.Alone,
		Log: s.env.Log.WithOptions(zap.IncreaseLevel(zap.ErrorLevel)), Metrics: prometheus.NewRegistry(),
	})
	feeds.JoinGrace = time.Hour // keeps the feed without a viewer
	var wg sync.WaitGroup
	defer wg.Wait()
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	wg.Go(func() { feeds.Run(running) })

	f, err := feeds.Open(ctx, live.StreamKey{Path: path})
	status := feeds.States.Status(path)
	for err == nil && status.State == stream.Connecting && proxy.Sleep(ctx, testPollInterval) {
		status = feeds.States.Status(path)
	}
	switch {
	case status.State == stream.Live && err == nil:
		return describeLive(ctx, f, status)
	case status.State == stream.Failed:
		return stream.SourceTestResult{Status: status}
	case errors.Is(err, live.ErrVOD):
		return failedTest(stream.NoMedia, live.SourceIsRecording)
	case err != nil:
		return failedTest(stream.Unreachable, "no response in time")
	}
	return failedTest(stream.NoMedia, live.ErrNoMedia.Error())
}

func describeLive(ctx context.Context, f *live.Feed, status stream.Status) stream.SourceTestResult {
	result := stream.SourceTestResult{Status: status}
	result.Frame, _ = snapshot.Latest(ctx, f) // a stream without usable video has none
	ctx, cancel := context.WithTimeout(ctx, testTracksTimeout)
	defer cancel()
	for isComplete := false; ; {
		if result.Tracks, isComplete = f.ProbeTracks(); isComplete || !proxy.Sleep(ctx, 4*testPollInterval) {
			return result
		}
	}
}

func failedTest(reason stream.FailureReason, text string) stream.SourceTestResult {
	now := time.Now()
	return stream.SourceTestResult{
		Status: stream.Status{State: stream.Failed, Reason: reason, Since: now, LastError: text, LastErrorAt: now},
	}
}

// UncountedListeners implements icecast.ListenersFunc.
func (s *Splitter) UncountedListeners(mount string) (n int) {
	for _, f := range s.env.Feeds.AtPath(mount) {
		if f.IsResponse() && f.State() == live.Up {
			n += f.Stats().Viewers - 1 // the origin counts the pull, which may be that of another edge
		}
	}
	return n
}
