package hls

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
	"weir/splitter/internal/output/ladder"
)

const (
	// copyName is the file that a spare requests, with its hls.Progress in progressHeader. The response waits for news.
	copyName       = "/" + hls.Prefix + "copy"
	progressHeader = "Weir-Progress"

	// maxSpareBytes bounds the media of all spares of a process.
	maxSpareBytes = 512 << 20
	// copyRetryDelay follows a failed request for a copy. The packager may be changing.
	copyRetryDelay = 200 * time.Millisecond
	// spareTimeout is how long a spare lasts without a new copy, and spareRetryDelay when the next one may start.
	spareTimeout    = 15 * time.Second
	spareRetryDelay = 10 * time.Second
)

var (
	errNoCopies    = errors.New("the packager gives no copies")
	errSpareMemory = errors.New("the spares of other streams use the memory")
)

// A spare lets an edge continue a stream at once when its packager fails. It has a copy of the packager's window, which
// grows with each segment, or with each part while players load those. A standby packages the edge's own frames on the
// timeline of that copy, and starts over whenever a finished segment differs.
//
// The edge serves media files from the copy, so they reach it only once.
type spare struct {
	cancel context.CancelFunc

	// feedOutput.mu guards these.
	window   *hls.Muxer    // the copy; nil before the first
	standby  localProvider // may be nil
	withdraw func()        // its announcement; nil before the first copy

	mu sync.Mutex // held while the next copy is made from window
}

func (s *spare) work() {
	if s.standby != nil {
		s.standby.work()
	}
}

func (s *spare) closeStandby() {
	if s.standby != nil {
		s.standby.close()
		s.standby = nil
	}
}

// considerSpare decides whether the output should keep a spare while it relays. o.mu must be held.
func (o *feedOutput) considerSpare(now time.Time) {
	isEligible := o.role.relays() && o.players.hasViewers() && now.After(o.noSpareUntil)
	isEligible = isEligible && o.feed.MayKeepSpare() && !o.wouldEndRecording()
	o.wantsSpare = isEligible || (o.role == roleWaiting && o.spare != nil)
}

// mayStandIn reports whether the output relays, and may package next if the packager fails.
func (o *feedOutput) mayStandIn() bool {
	if o.feed.Directory == nil || o.feed.IsLeaving() {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.spare != nil || (o.role.relays() && len(o.feed.Spares()) == 0)
}

// wouldEndRecording reports whether other edges record the stream, and this one would not.
func (o *feedOutput) wouldEndRecording() bool {
	return o.feed.Query == "" && !o.feed.IsTimeshifted() && o.cfg.Timeshift.Keeps(o.feed.Path) > 0
}

// startSpare starts to copy the packager's window. o.mu must be held.
func (o *feedOutput) startSpare() {
	ctx, cancel := context.WithCancel(o.ctx)
	s := &spare{cancel: cancel}
	o.spare = s
	o.requests.Go(func() {
		defer proxy.Recover(o.feed.Log, proxy.ScopePackager, o.Abort)
		err := o.keepCopying(ctx, s)
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.spare == s {
			o.feed.Log.Debug("cannot keep a spare of the HLS and DASH segments", zap.Error(err))
			o.wantsSpare, o.noSpareUntil = false, time.Now().Add(spareRetryDelay)
			o.dropSpare()
		}
	})
}

// takeSpare ends the spare, and returns its standby and its copy. Either may be nil. o.mu must be held.
func (o *feedOutput) takeSpare() (standby localProvider, window *hls.Muxer) {
	s := o.spare
	if s == nil {
		return nil, nil
	}
	o.spare = nil
	o.copied.Store(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancel()
	if s.withdraw != nil {
		s.withdraw()
	}
	return s.standby, s.window
}

// dropSpare ends the spare, if there is one, and gives its rank up. o.mu must be held.
func (o *feedOutput) dropSpare() {
	standby, window := o.takeSpare()
	if standby != nil {
		standby.close()
	}
	if window != nil {
		o.feed.RankAsRelay()
	}
}

// keepCopying keeps the copy of a spare current until ctx is done, or that has failed for good.
func (o *feedOutput) keepCopying(ctx context.Context, s *spare) error {
	memory := &spareReservation{budget: o.cfg.spares}
	defer memory.resize(0)
	var last *hls.Muxer
	for lastCopied := time.Now(); ctx.Err() == nil; {
		window, err := o.fetchCopy(ctx, s, last, memory)
		isFinal := errors.Is(err, errNoCopies) || errors.Is(err, errSpareMemory)
		switch {
		case err == nil:
			last, lastCopied = window, time.Now()
			o.updateSpare(s, window)
		case isFinal || time.Since(lastCopied) > spareTimeout:
			return err
		default:
			proxy.Sleep(ctx, copyRetryDelay)
		}
		if last != nil && !memory.resize(last.Size()*5/4) { // the standby holds up to two of the window's nine segments
			return errSpareMemory
		}
	}
	return ctx.Err()
}

// fetchCopy returns the copy that follows last, which may be nil.
func (o *feedOutput) fetchCopy(
	ctx context.Context, s *spare, last *hls.Muxer, memory *spareReservation,
) (*hls.Muxer, error) {
	m := o.backend()
	if m == nil || m.edge() == "" {
		return nil, errPeerUnavailable
	}
	request, cancel := context.WithTimeout(ctx, spareTimeout)
	defer cancel()
	defer context.AfterFunc(m.(*peerSegmentProvider).ctx, cancel)() // the next packager may be another edge
	req := newPeerRequest(request, &url.URL{Path: o.feed.Path + copyName, RawQuery: o.feed.Query}, m.continuity())
	req.Header.Set(progressHeader, last.Progress().String())
	res, err := o.feed.Edges.AskEdge(m.edge(), req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusNotFound {
		return nil, errNoCopies
	}
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%w: status %d", errPeerUnavailable, res.StatusCode)
	}
	var body bytes.Buffer
	if _, err := body.ReadFrom(io.TeeReader(res.Body, memory)); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return hls.ReadCopy(&body, o.cfg.muxerOptions(o.feed), last)
}

// updateSpare gives a spare its next copy. If that has a new segment, it checks the standby against it.
func (o *feedOutput) updateSpare(s *spare, window *hls.Muxer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.spare != s {
		return
	}
	isNew := s.window == nil || continuityOf(s.window).Number != continuityOf(window).Number
	s.window = window
	if peer, ok := o.backend().(*peerSegmentProvider); ok {
		peer.dropPlaylists() // if the packager hangs next, players then have all that it has listed
	}
	o.copied.Store(nil)
	if window.IsFinal() {
		o.copied.Store(new(filesOf(window, o.feed.OriginQuery())))
	}
	if s.withdraw == nil {
		s.withdraw = o.feed.AnnounceSpare()
	}
	o.feed.RankAsSpare()
	s.work()
	if s.standby != nil && !s.standby.muxers()[0].Matches(window) {
		o.feed.Log.Debug("the spare differs from the packager, and starts over")
		s.closeStandby()
		isNew = true
	}
	if s.standby == nil && isNew && ladder.Has(o.feed) == (window.Ladder() != nil) {
		opt := o.cfg.muxerOptions(o.feed)
		opt.IsStandby = true
		s.standby, _ = o.newLocalProvider(opt, window) // without one, the copy is continued after a discontinuity
		s.work()
	}
}

// canPromote reports whether a standby has the frames that follow a window.
func canPromote(standby localProvider, window *hls.Muxer) bool {
	standby.work()
	m := standby.muxers()[0]
	return m.HasSeam() && m.Matches(window) && m.HasOpenKeyframes(window)
}

// copiedFile returns a media file of the spare's copy, or nil.
func (o *feedOutput) copiedFile(name string) *hls.Response {
	files := o.copied.Load()
	if files == nil || isPlaylist(name) {
		return nil
	}
	a, _ := (*files).get(context.Background(), name, nil) // it never waits; the packager has what the copy lacks
	return a
}

// serveCopy responds with what a spare lacks of the window of f, which may be nil. That edge counts as no player.
func (s *server) serveCopy(w http.ResponseWriter, r *http.Request, f *live.Feed) {
	var checkpoint *hls.Muxer
	if f != nil {
		checkpoint = s.outputs.Of(f).checkpoint(r.Context(), hls.ParseProgress(r.Header.Get(progressHeader)))
	}
	w.Header().Set("Cache-Control", "no-store")
	if checkpoint == nil {
		http.Error(w, errPeerUnavailable.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	checkpoint.WriteTo(w) // the spare tries again
}

// checkpoint waits until the output has more than a copy, and returns that. It returns nil unless this edge packages.
func (o *feedOutput) checkpoint(ctx context.Context, copied hls.Progress) *hls.Muxer {
	local := o.localBackend()
	if local == nil {
		return nil
	}
	if all := local.muxers(); len(all) > 0 && all[0].HasPlaylist() {
		all[0].AwaitProgress(ctx, copied, o.hasPartPlayers)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.localBackend() != local || local.isSealed() || isStarting(local) {
		return nil
	}
	m := local.muxers()[0]
	if l := m.Ladder(); l != nil && !l.IsOpen() {
		return nil
	}
	return m.Checkpoint(copied)
}

// A spareBudget is the memory that the spares of a process share.
type spareBudget struct {
	limit int64
	used  atomic.Int64
}

// A spareReservation is one spare's share of the budget. As an io.Writer, it grows by the bytes that are written.
type spareReservation struct {
	budget *spareBudget
	size   int64
}

// resize changes the reservation, and reports whether the budget has room for that.
func (r *spareReservation) resize(size int64) bool {
	used := r.budget.used.Add(size - r.size)
	hasGrown := size > r.size
	r.size = size
	return used <= r.budget.limit || !hasGrown
}

func (r *spareReservation) Write(b []byte) (int, error) {
	if !r.resize(r.size + int64(len(b))) {
		return 0, errSpareMemory
	}
	return len(b), nil
}
