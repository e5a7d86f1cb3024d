package publish

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/remux"
)

var errVariantEnded = errors.New("the rendition has ended")

// pullVariant is the live.PullFunc of a key with a height, unless its path is a ladder of -abr. It forwards the stream
// of that path with only the nearest video, which may be a variant of an HLS source or a track of multitrack RTMP.
func (h *Hub) pullVariant(ctx context.Context, f *live.Feed) error {
	h.awaitAnnouncements(ctx)
	whole, err := h.Feeds.Open(ctx, live.StreamKey{Path: f.Path})
	if err != nil {
		return err
	}
	defer whole.Hold()()
	if whole.Peer() != "" && whole.SDP.Media[0].Attribute(media.WithheldAttribute) != "" {
		return h.pullVariantFromPeer(ctx, f, whole)
	}
	from, video := whole.Flow, noAlternate
	if slices.ContainsFunc(from.Session().Media, func(m sdp.Media) bool { return media.IsAlternate(&m) }) {
		whole.WaitElementary(ctx)
		probe := new(heightProbe)
		member := remux.ElementaryStage(whole).Join(probe) // keeps MPEG-TS demuxed
		defer member.Leave()
		if t := probe.nearest(ctx, member, live.Height(f.Query)); t.Role == media.Alternate {
			from, video = member.Stage.Flow, t.ID
			alternates := slices.DeleteFunc(probe.tracks, func(o media.Track) bool { return o.Role != media.Alternate })
			defer whole.UseVariant(slices.Index(alternates, t))()
		}
	}
	choose := func(s *sdp.Session) *sdp.Session { return withVideo(s, video) }
	out := f.Attach(choose(from.Session()))
	out.LabelTracks(choose)
	defer from.Forward(out, flow.StartBurst, out.Packet).Stop()
	f.MarkUp(live.Origin{Name: f.Path, IsInput: true})
	f.Progress.Delivering(f.Path)

	release, began := func() {}, time.Now()
	defer func() { release() }()
	for ok := true; ok; ok = proxy.Sleep(ctx, checkInterval/4) {
		previous := release
		release = whole.UseTracks(slices.DeleteFunc(media.Tracks(from.Session().Media), func(t media.Track) bool {
			return t.Kind != media.Audio && t.Kind != media.Text || !f.WantsExtras(t.Kind)
		}))
		previous()
		ours := out.Arrivals()
		f.ObserveMedia(ours.Any, ours.Video)
		f.SetOver(whole.IsOver())
		if title := whole.Flow.Title(); title != out.Title() {
			out.SetTitle(title)
		}
		// Viewers that reconnect get the nearest video that is left.
		lag := min(time.Since(began), whole.Flow.Arrivals().Video.Sub(ours.Video))
		if whole.State() == live.Ended || video != noAlternate && lag > h.cfg.Timeout {
			return errVariantEnded
		}
	}
	return nil
}

// pullVariantFromPeer pulls f from the edge that has the alternate video, until this edge pulls the source itself.
func (h *Hub) pullVariantFromPeer(ctx context.Context, f, whole *live.Feed) error {
	var watch sync.WaitGroup
	defer watch.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watch.Go(func() {
		defer cancel()
		for whole.Peer() != "" || whole.HasLostPeer() {
			if !proxy.Sleep(ctx, checkInterval) {
				return
			}
		}
	})
	return h.cfg.Pull(ctx, f)
}

// A variantUpstream dials the edge from which the whole stream comes, and never an origin, which would send the best
// variant a second time.
type variantUpstream struct {
	proxy.Upstream
	feeds *live.Registry
}

// DialRTSP implements proxy.Upstream.
func (u variantUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if whole := u.feeds.Active(live.StreamKey{Path: w.Path}); whole != nil && w.Edge == "" {
		w.Edge = whole.Peer()
	}
	if w.Edge == "" {
		return nil, &proxy.Refusal{Reason: proxy.OriginDown, Err: errVariantEnded}
	}
	return u.Upstream.DialRTSP(ctx, proxy.DialRequest{Path: w.Path, Edge: w.Edge})
}

// noAlternate stands for the main video where the ID of an alternate one is expected.
const noAlternate = -1

// withVideo returns a description in which the given alternate is the main video, and the other video is not playable.
func withVideo(whole *sdp.Session, alternate int) *sdp.Session {
	s := *whole
	s.Media = slices.Clone(s.Media)
	for i := range s.Media {
		m := &s.Media[i]
		isReplaced := alternate != noAlternate && m.Type == string(media.Video)
		if i == alternate {
			m.SetAttribute("x-role", "")
		} else if isReplaced || media.IsAlternate(m) {
			m.SetAttribute("x-role", string(media.Alternate))
			m.Missing = true
		}
	}
	return &s
}

// A heightProbe learns the heights of a stage's video tracks.
type heightProbe struct {
	media.PlainSink
	tracks []media.Track

	mu      sync.Mutex
	heights map[int]int // by track ID
}

func (p *heightProbe) Flush(flow.DatagramBatch) (more bool) { return false }
func (p *heightProbe) Abort(error)                          {}
func (p *heightProbe) Tracks() []media.Track                { return p.tracks }

func (p *heightProbe) WriteFrame(f *media.Frame) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.IsKey {
		p.heights[f.Track] = f.Video.Height
	}
}

func (p *heightProbe) isComplete() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.heights) == len(p.tracks)
}

// nearest returns the video track with the nearest height, among those that deliver in time.
func (p *heightProbe) nearest(ctx context.Context, m *remux.Member, height int) (nearest media.Track) {
	p.tracks = slices.DeleteFunc(m.Stage.Tracks(), func(t media.Track) bool { return t.Kind != media.Video })
	p.heights = map[int]int{}
	detach := m.Attach(p, (*flow.Flow).NewHistoryReader)
	for range firstMemberTimeout / pollInterval { // unlike a deadline, this survives a pause of the process
		if p.isComplete() || !proxy.Sleep(ctx, pollInterval) {
			break
		}
	}
	detach()
	least := unmeasured
	for _, t := range p.tracks {
		if own := p.heights[t.ID]; own > 0 && max(own-height, height-own) < least {
			nearest, least = t, max(own-height, height-own)
		}
	}
	return nearest
}
