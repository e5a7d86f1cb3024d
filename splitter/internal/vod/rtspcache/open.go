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
	"weir/proxy/rtsp"
	"weir/proxy/rtspclient"
	"weir/proxy/sdp"
	"weir/splitter/internal/vod/playout"
)

// Dial says how the origin of a recording is reached. What it returns has a connection, or is dialled.
type DialFunc func(ctx context.Context) (rtspclient.Options, error)

// Why there is no recording, or no more of it.
var (
	// ErrNone says that there is nothing, or a live stream.
	ErrNotFound = errors.New("there is no such recording")
	// ErrChanged says that the origin has another recording there now.
	ErrChanged = errors.New("the recording has changed")

	errNotSeekable = &proxy.Refusal{Reason: proxy.BadRange, Err: errors.New("the origin plays the recording from its beginning only")}
	errTimeout     = &proxy.Refusal{Reason: proxy.OriginSlow, Err: errors.New("the recording does not come in time")}
	errStalled     = &proxy.Refusal{Reason: proxy.OriginSlow, Err: errors.New("the origin sends nothing of the recording")}
	errEmpty       = &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("the origin has ended the session at once")}
	errFlood       = &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("the origin sends much more than a recording has")}
	errCacheFull   = &proxy.Refusal{Reason: proxy.Full, RetryAfter: fullBackoff, Err: errors.New("-splitter.window has no room for one more place")}
	errBye         = errors.New("the origin has come to the end")
)

// longest is how long a recording may be: an origin that promises more does not know.
const maxDuration = 48 * time.Hour

// answerTime is for each answer of an origin.
const responseTimeout = 5 * time.Second

// Open asks an origin what it has. Errors are *proxy.Refusal or ErrNone.
func (c *Cache) Open(ctx context.Context, dial DialFunc) (*Recording, error) {
	now := time.Now()
	t := &Recording{cache: c, dial: dial, log: c.Log, readers: map[*Reader]struct{}{}, changed: make(chan struct{}), opened: now, checked: now}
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
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: errors.New("the origin does not say how fast the clock of a track is")}
	}
	t.length = playout.RecordingSegmentCount(t.Lasts)
	t.entries = make([]*cacheEntry, t.length)
	return t, nil
}

// lasts is the length of a recording; 0 if it has no end, or not one in normal play time. GStreamer's server says npt=now-60.
func sdpDuration(s *sdp.Session) time.Duration {
	span, err := rtsp.ParseNPTRange(strings.Replace(s.Range(), "=now-", "=0-", 1))
	if err != nil || !s.IsVOD() {
		return 0
	}
	return span.To
}

// Check asks the origin whether it still has the same recording, unless it was heard of within a while. If not, the error is ErrChanged or
// ErrNone. An origin that does not answer leaves viewers with what is in memory.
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

// due reports whether the recording was heard of lately, and whether some of it is in memory. If not, one viewer asks for all.
func (r *Recording) claimCheck(within time.Duration) (isNew, isCached bool) {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	if isNew = r.isStale || time.Since(r.checked) < within; !isNew {
		r.checked = time.Now()
	}
	return isNew, r.count > 0
}

// trust forgets what a session has found to be wrong with the recording: it may have been the server that was about to end.
func (r *Recording) resetLimits() {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	r.length, r.isUnseekable = len(r.entries), false
}

// outdated reports whether new viewers are better off with another tape. That of a recording that grows lasts for a while: all who come
// meanwhile share it.
func (r *Recording) isOutdated(within time.Duration) bool {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	return r.isStale || r.hasGrown && time.Since(r.opened) >= within
}

// rounding is by how much an origin may be wrong about how long a recording is.
const durationTolerance = time.Second

// describe connects to the origin, and makes sure that it still has the same recording.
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
	o, err := r.dial(ctx)
	if err != nil {
		return nil, proxy.Refused(err)
	}
	o.UserAgent, o.Timeout, o.Partial, o.OnPacket = "Weir", responseTimeout, true, packet
	client, err := rtspclient.Describe(ctx, o)
	if err != nil {
		return nil, toRefusal(fmt.Errorf("describe: %w", err))
	}
	return client, nil
}

// refusal is what an origin's no means to a viewer.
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

// late is why somebody has waited in vain.
func waitError(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errTimeout
	}
	return ctx.Err()
}
