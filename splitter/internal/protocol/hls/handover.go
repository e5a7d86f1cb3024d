package hls

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/output/remux"
)

// A stream is packaged by the edge with the best claim to it. When that changes, the old packager seals its muxer, and
// the new one fetches this window of segments and continues it. Either side may notice first: the new packager asks the
// other holders for their windows, and the old one offers its own. Requests wait meanwhile, so that no player sees a
// playlist that the handover would take back.

const (
	// windowName is the file that a new packager requests, with its name in successorHeader.
	windowName      = "/" + hls.Prefix + "window"
	successorHeader = "Weir-Successor"
	// retryHeader replaces successorHeader when the response to the previous request was lost.
	retryHeader = "Weir-Successor-Retry"
	maxRetries  = 2
	// offerHeader, in a request for a playlist, names an edge that has a window.
	offerHeader = "Weir-Offer"
	// oldProcess stands for the name of an edge if the window is at this node's previous process.
	oldProcess = "old process"

	// handoverTimeout limits the transfer of a window.
	handoverTimeout = 10 * time.Second
	// successorTTL is how long an edge follows the one that has taken its window, and ignores the claim of one that has
	// offered it a window. By then it has heard of their new claims.
	successorTTL = 5 * time.Second
	// maxRetired limits the sealed muxers of a feed. When duplicates merge, there are two.
	maxRetired = 2
)

// A retiredMuxer is a sealed muxer whose files stay available for players with an older playlist.
type retiredMuxer struct {
	*hls.Muxer
	files   windowFiles
	expires time.Time
	isTaken bool   // another muxer continues it
	takenBy string // the edge of that muxer, if it is not this one
}

// handoverState is the part of a feedOutput that moves windows. feedOutput.mu guards it.
type handoverState struct {
	retired        []*retiredMuxer // oldest first
	successor      string          // the edge that has taken the window; "" for this node's new process
	successorUntil time.Time
	offeredBy      string // the last edge that has offered its window
	offeredAt      time.Time
	isDoneWithOld  bool                       // the window of the previous process is requested, or outdated
	asked          map[string]uint64          // by edge: the rank of the last claim whose window was requested
	transfers      map[transfer]chan struct{} // closed when the transfer ends
	sending        int                        // windows that are being written

	// cutoff is the arrival time of the last frame that an earlier packager may have published. A packager that cannot
	// continue its window starts after that, and not with the feed's history.
	cutoff time.Time
	// unlisted is where the playlist of an earlier packager ends, if that is known exactly.
	unlisted playlistEnd
	// seen is the highest PlaylistContinuity.Number that players have had here or at a peer.
	seen int64
	// follows is the highest PlaylistContinuity.Number of another packager whose players can follow the local backend's
	// playlist, and followsBreaks likewise for Breaks. Both are 0 if the backend continues a sealed window.
	follows, followsBreaks int64
}

func (s *handoverState) advanceCutoff(to time.Time) {
	if to.After(s.cutoff) {
		s.cutoff = to
	}
}

// A transfer identifies a request for the window of an edge, or an offer to it.
type transfer struct {
	edge    string
	isOffer bool
}

// packagerEdge returns the edge that packages the feed, or "" if this one does. isClaimed is false for an edge that is
// merely the feed's source: it may be an older one that fetches from this edge. o.mu must be held.
func (o *feedOutput) packagerEdge(now time.Time) (edge string, isClaimed bool) {
	if o.successor != "" && now.Before(o.successorUntil) {
		return o.successor, true
	}
	h, ok := o.feed.PreferredHolder()
	isBad := h.Edge == o.badPeer && now.Sub(o.lastFailure) <= peerFailureTTL
	hasYielded := h.Edge == o.offeredBy && now.Sub(o.offeredAt) < successorTTL
	if ok && !isBad && !hasYielded {
		return h.Edge, true
	}
	if edge = o.feed.Peer(); edge == o.badPeer {
		return "", false
	}
	return edge, false
}

func (o *feedOutput) canAskEdges() bool { return o.feed.Edges != nil }

// replaceBackend closes the backend, and makes its pending requests start over. A local muxer is retired. o.mu must be
// held.
func (o *feedOutput) replaceBackend() {
	o.cutOffBackend()
	o.sealBackend()
	o.closeBackend()
	o.replacements.Add(1)
}

// isReplacedSince reports whether o.replacements has changed from n. Sealing wakes the blocked requests while their
// backend is still the current one, so it takes the lock to wait for the end of a replacement.
func (o *feedOutput) isReplacedSince(n uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.replacements.Load() != n
}

// giveWay is replaceBackend in favor of another edge. That is not offered the window of a duplicate that has only been
// recorded, since it would have to start its own playlist over. o.mu must be held.
func (o *feedOutput) giveWay() {
	isUnwatchedDuplicate := o.recorder != nil && o.players.count() == 0 && !o.feed.IsLeaving()
	if l := o.localLadder(); l != nil && o.recorder != nil && len(o.feed.Spares()) == 0 {
		l.pause() // that edge opens the renditions only now, and so may lack the frames before their last keyframe
	}
	o.replaceBackend()
	if isUnwatchedDuplicate {
		o.takeRetired("", false)
	}
}

// sealBackend retires the muxer of a local backend. o.mu must be held.
func (o *feedOutput) sealBackend() {
	local := o.localBackend()
	if local == nil {
		return
	}
	if o.role == roleStandIn && isStarting(local) {
		// Sealing would make a window of a recording's first frames. Beside that of the failed packager, it would cost
		// players a third playlist, and the recording an overlap.
		o.cancelRecorder()
		return
	}
	o.hasRetired.Store(true) // before seal wakes the blocked requests
	if window := local.seal(); window != nil {
		o.retire(window)
	}
	o.endRecorder()
}

// windowTTL returns for how long a player may use its last playlist (RFC 8216 §6.2.2), given the target duration.
func (c *Config) windowTTL(target time.Duration) time.Duration {
	return max(c.Window, 7*target) + 2*target
}

// retire keeps a sealed muxer for windowTTL. o.mu must be held.
func (o *feedOutput) retire(m *hls.Muxer) {
	ttl := o.cfg.windowTTL(m.TargetDuration())
	r := &retiredMuxer{Muxer: m, files: filesOf(m, o.feed.OriginQuery()), expires: time.Now().Add(ttl)}
	o.retired = append(slices.Clone(o.retired[max(0, len(o.retired)+1-maxRetired):]), r)
	o.hasRetired.Store(true)
	o.replacements.Add(1)
}

// retiredFile returns a media file of a retired muxer, or nil.
func (o *feedOutput) retiredFile(name string) *hls.Response {
	if !o.hasRetired.Load() || isPlaylist(name) {
		return nil
	}
	o.mu.Lock()
	retired := o.retired
	o.mu.Unlock()
	for _, r := range retired { // they are sealed, so get never waits
		if a, err := r.files.get(context.Background(), name, nil); err == nil {
			return a
		}
	}
	return nil
}

// expireRetired drops the retired muxers that have expired by the given time. o.mu must be held.
func (o *feedOutput) expireRetired(now time.Time) {
	o.retired = slices.DeleteFunc(slices.Clone(o.retired), func(r *retiredMuxer) bool { return now.After(r.expires) })
	o.hasRetired.Store(len(o.retired) > 0)
}

// takeRetired returns the retired muxers that nothing continues yet, and marks them as taken by an edge. For a retry,
// it includes those that the edge has taken before. o.mu must be held.
func (o *feedOutput) takeRetired(by string, isRetry bool) (all []*hls.Muxer) {
	for _, r := range o.retired {
		if !r.isTaken || isRetry && r.takenBy == by {
			r.isTaken, r.takenBy, all = true, by, append(all, r.Muxer)
		}
	}
	return all
}

func (o *feedOutput) hasWindowToOffer() bool {
	return slices.ContainsFunc(o.retired, func(r *retiredMuxer) bool { return !r.isTaken })
}

// startTransfer runs f on a goroutine, unless the same transfer is in progress. Requests wait until the returned
// channel is closed. o.mu must be held.
func (o *feedOutput) startTransfer(t transfer, f func(context.Context)) <-chan struct{} {
	if done := o.transfers[t]; done != nil {
		return done
	}
	if o.ctx.Err() != nil {
		return o.ctx.Done()
	}
	if o.transfers == nil {
		o.transfers = map[transfer]chan struct{}{}
	}
	done := make(chan struct{})
	o.transfers[t] = done
	o.isTransferring.Store(true)
	o.requests.Go(func() {
		defer close(done)
		defer o.endTransfer(t)
		defer proxy.Recover(o.feed.Log, proxy.ScopePackager, nil)
		ctx, cancel := context.WithTimeout(o.ctx, handoverTimeout)
		defer cancel()
		f(ctx)
	})
	return done
}

func (o *feedOutput) endTransfer(t transfer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.transfers, t)
	o.isTransferring.Store(len(o.transfers) > 0)
	if len(o.transfers) == 0 && o.role != roleIdle {
		o.updateRole(time.Now()) // the next request gets the error
	}
}

// awaitTransfers waits until no transfer is in progress. It reports false if ctx is done first.
func (o *feedOutput) awaitTransfers(ctx context.Context) bool {
	for o.isTransferring.Load() {
		o.mu.Lock()
		pending := slices.Collect(maps.Values(o.transfers))
		o.mu.Unlock()
		for _, done := range pending {
			if !proxy.Wait(ctx, done) {
				return false
			}
		}
	}
	return true
}

// requestWindows fetches the windows of the other holders and of the previous process, once per claim. o.mu must be
// held.
func (o *feedOutput) requestWindows() {
	if !o.isDoneWithOld {
		o.isDoneWithOld = true
		if o.feed.OldProcess != nil {
			o.requestWindow(oldProcess)
		}
	}
	holders := o.feed.Holders()
	if len(holders) == 0 {
		o.asked = nil
		return
	}
	asked := map[string]uint64{}
	for _, h := range holders {
		if asked[h.Edge] = h.Rank; o.asked[h.Edge] != h.Rank {
			o.requestWindow(h.Edge)
		}
	}
	o.asked = asked
}

// askAgain fetches the other edges' windows once more, if this edge packages the feed. A peer is ahead of its playlist,
// so one of them has stood in for it during a stall. seen is the value of that peer's seenHeader, or 0.
func (o *feedOutput) askAgain(seen int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.seen = max(o.seen, seen)
	if o.backend() != nil {
		o.asked = nil
		o.followPackager(time.Now())
	}
}

// requestWindow starts to fetch the windows of an edge. o.mu must be held.
func (o *feedOutput) requestWindow(edge string) <-chan struct{} {
	needsRenditions := edge != oldProcess && o.localLadder() == nil
	return o.startTransfer(transfer{edge: edge}, func(ctx context.Context) {
		if needsRenditions {
			o.openRenditions(ctx)
		}
		windows, err := o.fetchWindows(ctx, edge, successorHeader)
		for i := 0; i < maxRetries && err != nil && edge != oldProcess; i++ { // a busy edge may seem to hang
			windows, err = o.fetchWindows(ctx, edge, retryHeader)
		}
		if err != nil && o.ctx.Err() == nil {
			o.feed.Log.Warn("cannot take over the HLS and DASH segments", zap.String("from", edge), zap.Error(err))
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		for _, m := range windows {
			if o.isOutdated(m) {
				o.keepFiles(m)
				continue
			}
			o.feed.Log.Info("took over the HLS and DASH segments", zap.String("from", edge))
			o.successorUntil = time.Time{}
			o.recordOpenSegment() // a new playlist follows two
			o.replaceBackend()
			o.retire(m)
		}
	})
}

// fetchWindows returns the sealed muxers of an edge, even some of them after an error.
func (o *feedOutput) fetchWindows(ctx context.Context, edge, header string) (all []*hls.Muxer, err error) {
	body, err := o.openWindows(ctx, edge, header)
	if body == nil {
		return nil, err
	}
	defer body.Close()
	var count [1]byte
	if _, err := io.ReadFull(body, count[:]); err != nil {
		return nil, err
	}
	for range min(count[0], maxRetired) {
		m, err := hls.Read(body, o.cfg.muxerOptions(o.feed))
		if err != nil {
			return all, err
		}
		m.EachDerived(o.cfg.converter.Inherit(o.feed.Path))
		all = append(all, m)
	}
	return all, nil
}

// openWindows returns what handOver writes at an edge, or nil.
func (o *feedOutput) openWindows(ctx context.Context, edge, header string) (io.ReadCloser, error) {
	if old := o.feed.OldProcess; old != nil && edge == oldProcess {
		proxy.Sleep(ctx, o.seamDelay()-time.Since(o.feed.Since()))
		return old.ReadOldProcess(ctx, o.feed.ID()), nil
	}
	res, err := o.askEdge(ctx, edge, windowName, header)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		return nil, res.Body.Close()
	}
	return res.Body, nil
}

// seamDelay returns how long a feed must be up for its history to have the seam of a window. That ends with the last
// complete part, so it may lack the keyframe with which the feed has started.
func (o *feedOutput) seamDelay() time.Duration {
	const reorderDelay = 150 * time.Millisecond
	hasVideo := media.Select(remux.ElementaryStage(o.feed).Tracks(), media.Video, media.Any) != nil
	if hasVideo && !o.feed.IsTimeshifted() {
		return min(o.cfg.Part+reorderDelay, recordDelay)
	}
	return recordDelay
}

// offerWindows asks the packaging edge to take the retired muxers over. o.mu must be held.
func (o *feedOutput) offerWindows(edge string) {
	o.startTransfer(transfer{edge, true}, func(ctx context.Context) {
		res, err := o.askEdge(ctx, edge, "/"+hls.StandardPlaylist, offerHeader)
		if err != nil {
			o.feed.Log.Debug("cannot offer the HLS and DASH segments", zap.String("to", edge), zap.Error(err))
			return
		}
		if res.Body.Close(); res.Header.Get(continuityHeader) != "" {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.takeRetired("", false)
		}
	})
}

// askEdge requests a file of the feed from an edge, with this edge's name in the given header.
func (o *feedOutput) askEdge(ctx context.Context, edge, name, header string) (*http.Response, error) {
	if !o.canAskEdges() || o.feed.Directory == nil {
		return nil, errors.ErrUnsupported
	}
	req := newPeerRequest(ctx, &url.URL{Path: o.feed.Path + name, RawQuery: o.feed.Query}, o.continuity())
	req.Header.Set(header, o.feed.Directory.Self())
	return o.feed.Edges.AskEdge(edge, req)
}

// acceptOffer takes over the windows of an edge, and returns when that is done or ctx is.
func (o *feedOutput) acceptOffer(ctx context.Context, edge string) {
	o.mu.Lock()
	o.offeredBy, o.offeredAt = edge, time.Now()
	done := o.requestWindow(edge)
	o.mu.Unlock()
	proxy.Wait(ctx, done)
}

var _ live.TransferableOutput = (*feedOutput)(nil)

// Transfer implements live.TransferableOutput.
func (o *feedOutput) Transfer(w io.Writer) error { return o.handOver(w, "", false) }

// AwaitsSuccessor implements live.TransferableOutput.
func (o *feedOutput) AwaitsSuccessor() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if local := o.localBackend(); local != nil && !local.isSealed() && o.isInUse() {
		return true
	}
	return o.sending > 0 || o.hasWindowToOffer()
}

// handOver makes the named edge the packager, and writes the windows for it: their number in one byte, and then each.
// A window is given to only one edge, since two successors would use the same names for different media.
func (o *feedOutput) handOver(w io.Writer, successor string, isRetry bool) error {
	windows := o.yieldTo(successor, isRetry)
	defer func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.sending--
	}()
	_, err := w.Write([]byte{byte(len(windows))})
	for _, m := range windows {
		if err == nil {
			_, err = m.WriteTo(w)
		}
	}
	if err != nil {
		return fmt.Errorf("hand over the HLS and DASH segments: %w", err)
	}
	return nil
}

// yieldTo stops packaging in favor of successor, and returns the windows to send to it.
func (o *feedOutput) yieldTo(successor string, isRetry bool) []*hls.Muxer {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sending++
	o.successor, o.successorUntil = successor, time.Now().Add(successorTTL)
	switch m := o.current.Load(); {
	case m == nil:
	case successor == "" && isStarting(*m): // sealing would leave nothing for the waiting requests
		o.replaceBackend()
	case successor == "":
		o.sealBackend()
	case (*m).edge() != successor:
		o.giveWay()
	}
	return o.takeRetired(successor, isRetry)
}

// isStarting reports whether a backend packages on this edge, and has no playlist yet.
func isStarting(m segmentProvider) bool {
	local := m.local()
	return local != nil && !slices.ContainsFunc(local.muxers(), (*hls.Muxer).HasPlaylist)
}
