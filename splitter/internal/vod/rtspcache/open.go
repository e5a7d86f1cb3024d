package rtspcache

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/protocol/rtspclient"
	"weir/splitter/internal/vod/playout"
)

// A DialFunc is [rtspclient.Describe] at a recording's origin. It adds the URL, and maybe a connection, to the options.
type DialFunc func(ctx context.Context, o rtspclient.Options) (*rtspclient.Client, error)

// Errors for a recording that is unavailable.
var (
	// ErrNotFound means that the origin has nothing at the URL, or a live stream.
	ErrNotFound = errors.New("recording not found")
	// ErrChanged means that the origin now has a different recording at the URL.
	ErrChanged = errors.New("the recording has changed")

	errNotSeekable = &proxy.Refusal{
		Reason: proxy.BadRange, Err: errors.New("the origin does not support seeking in the recording"),
	}
	errTimeout = &proxy.Refusal{Reason: proxy.OriginSlow, Err: errors.New("timed out waiting for the recording")}
	errStalled = &proxy.Refusal{
		Reason: proxy.OriginSlow, Err: errors.New("the origin stopped sending the recording"),
	}
	errEmpty = &proxy.Refusal{
		Reason: proxy.OriginBad, Err: errors.New("the origin ended the session without sending media"),
	}
	errFlood = &proxy.Refusal{
		Reason: proxy.OriginBad, Err: errors.New("the origin sends too much data for its timestamps"),
	}
	errCacheFull = &proxy.Refusal{
		Reason: proxy.Full, RetryAfter: fullBackoff,
		Err: errors.New("the recording buffer is full; raise the size in -vod.rtsp-buffer"),
	}
	errBye = errors.New("the origin reached the end of the recording")
)

// maxDuration is the longest recording. A longer range in an SDP is taken for a placeholder.
const maxDuration = 48 * time.Hour

// responseTimeout bounds the wait for each RTSP response.
const responseTimeout = 5 * time.Second

// Open sends DESCRIBE to an RTSP origin and returns the recording that it describes. Errors are *proxy.Refusal or
// ErrNotFound.
func (c *Cache) Open(ctx context.Context, dial DialFunc) (*Recording, error) {
	now := time.Now()
	t := &Recording{
		cache: c, dial: dial, log: c.Log, readers: map[*Reader]struct{}{}, changed: make(chan struct{}),
		opened: now, checked: now,
	}
	client, err := t.connect(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer client.Teardown()
	t.originSDP = client.SDP()
	t.Lasts = sdpDuration(t.originSDP)
	if t.Lasts == 0 || t.Lasts > maxDuration {
		return nil, ErrNotFound
	}
	if t.Session, err = sdp.Parse(t.originSDP.ForViewers()); err != nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	}
	if slices.ContainsFunc(t.Session.Media, func(m sdp.Media) bool { return m.ClockRate == 0 }) {
		return nil, &proxy.Refusal{
			Reason: proxy.OriginBad, Err: errors.New("a track in the origin's SDP has no clock rate"),
		}
	}
	t.length = playout.RecordingSegmentCount(t.Lasts)
	t.entries = make([]*cacheEntry, t.length)
	return t, nil
}

// sdpDuration returns the duration of a recording, or 0 if its range is open or not in normal play time. GStreamer's
// server writes npt=now-60.
func sdpDuration(s *sdp.Session) time.Duration {
	span, err := rtsp.ParseNPTRange(strings.Replace(s.Range(), "=now-", "=0-", 1))
	if err != nil || !s.IsVOD() {
		return 0
	}
	return span.To
}

// Check verifies that the origin still has the same recording, unless that was confirmed within the given time. It
// returns ErrChanged or ErrNotFound if not. If the origin is unreachable, viewers may still play what is cached.
func (r *Recording) Check(ctx context.Context, within time.Duration) error {
	isNew, isCached := r.claimCheck(within)
	if !isNew {
		client, err := r.describe(ctx, nil)
		if err == nil {
			client.Teardown()
			r.resetLimits()
		}
		if err != nil && (!isCached || errors.Is(err, ErrChanged) || errors.Is(err, ErrNotFound)) {
			return err
		}
	}
	if r.isOutdated(within) {
		return ErrChanged
	}
	return nil
}

// claimCheck reports whether the recording was checked against the origin recently, and whether any of it is cached. If
// a check is due, only one caller gets isNew == false, and that caller must perform the check.
func (r *Recording) claimCheck(within time.Duration) (isNew, isCached bool) {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	if isNew = r.isStale || time.Since(r.checked) < within; !isNew {
		r.checked = time.Now()
	}
	return isNew, r.count > 0
}

// resetLimits forgets that the origin ended the recording early or refused a seek, so that later sessions try again.
// The origin may have done either only because it was shutting down.
func (r *Recording) resetLimits() {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	r.length, r.isUnseekable = len(r.entries), false
}

// isOutdated reports whether new viewers should open the recording again. One that is still growing is reused for the
// given time, so that the viewers who arrive meanwhile share it.
func (r *Recording) isOutdated(within time.Duration) bool {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	return r.isStale || r.hasGrown && time.Since(r.opened) >= within
}

// durationTolerance is how much the duration in the SDP may vary for the same recording.
const durationTolerance = time.Second

// describe connects to the origin, and returns ErrChanged if its SDP no longer matches.
func (r *Recording) describe(ctx context.Context, packet func(track int, pkt []byte)) (*rtspclient.Client, error) {
	client, err := r.connect(ctx, packet)
	if err != nil {
		return nil, err
	}
	now := sdpDuration(client.SDP())
	stale := !sdp.Compatible(r.originSDP, client.SDP(), false) || now < r.Lasts-durationTolerance
	r.cache.mu.Lock()
	r.isStale, r.hasGrown = r.isStale || stale, now > r.Lasts+durationTolerance
	r.cache.mu.Unlock()
	if stale {
		client.Teardown()
		return nil, ErrChanged
	}
	return client, nil
}

func (r *Recording) connect(ctx context.Context, packet func(track int, pkt []byte)) (*rtspclient.Client, error) {
	client, err := r.dial(ctx, rtspclient.Options{
		UserAgent: "Weir", Timeout: responseTimeout, Partial: true, OnPacket: packet,
	})
	if refusal, ok := errors.AsType[*proxy.Refusal](err); ok { // no origin could be dialed
		return nil, refusal
	}
	if err != nil {
		return nil, toRefusal(fmt.Errorf("describe: %w", err))
	}
	return client, nil
}

// toRefusal maps an RTSP client error to the error for viewers.
func toRefusal(err error) error {
	var status *rtspclient.StatusError
	var slow net.Error
	r := &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: 5 * time.Second, Err: err}
	switch {
	case errors.As(err, &status):
		switch status.Code {
		case 404, 410:
			return ErrNotFound
		case 457, 501:
			return errNotSeekable
		case 401, 403:
			r.Reason = proxy.OriginRefused
		case 453, 503:
			r.Reason = proxy.Full
		default:
			r.Reason = proxy.OriginBad
		}
	case errors.Is(err, rtspclient.ErrBadResponse):
		r.Reason = proxy.OriginBad
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &slow) && slow.Timeout():
		r.Reason = proxy.OriginSlow
	}
	return r
}

// waitError returns the error for a wait that ctx has ended.
func waitError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errTimeout
	}
	return ctx.Err()
}
