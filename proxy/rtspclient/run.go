package rtspclient

import (
	"context"
	"errors"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/wire"
)

const (
	maxKeepAlive    = 25 * time.Second       // many servers time out after 30 or 60 s without announcing it
	teardownTimeout = 2 * time.Second        // how long to wait for the response to TEARDOWN
	byeDelay        = 100 * time.Millisecond // BYE may overtake the last packets, or the first of a new SSRC
)

// ErrBye is returned by Run when all tracks have ended with an RTCP BYE.
var ErrBye = errors.New("stream ended: the source sent RTCP BYE")

// Run receives media and keeps the session alive until ctx is done or the stream ends. When ctx is done, it sends
// TEARDOWN, waits up to 2 s for the response, and returns nil. Otherwise it returns the cause, which may be a recovered
// panic. Run closes the Client and may be called only once.
func (v *Client) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	spawn := func(f func()) {
		wg.Go(func() {
			defer proxy.Recover(v.opts.Log, proxy.ScopeSource, v.conn.fail)
			f()
		})
	}
	spawn(v.readLoop)
	if v.opts.Transport == "udp" {
		for _, t := range v.tracks {
			if t.refused {
				continue
			}
			spawn(func() { v.readUDP(t, t.udp.rtp, bufferSize, v.handleRTP) })
			spawn(func() { v.readUDP(t, t.udp.rtcp, smallBuffer, v.handleRTCP) })
		}
	}
	spawn(v.reportLoop)
	err := v.supervise(ctx)
	v.Close()
	wg.Wait()
	return err
}

func (v *Client) supervise(ctx context.Context) (err error) {
	defer proxy.Recover(v.opts.Log, proxy.ScopeSource, func(cause error) { err = cause })
	alive := time.NewTicker(min(v.session.timeout/2, maxKeepAlive))
	defer alive.Stop()
	for {
		select {
		case <-ctx.Done():
			v.teardown(ctx)
			return nil
		case <-v.conn.dead:
			return v.conn.cause
		case <-v.allBye:
			if v.awaitLatePackets(ctx); v.allSentBye() {
				return ErrBye
			}
		case <-alive.C:
			if err := v.keepAlive(ctx); err != nil && ctx.Err() == nil {
				return err
			}
		}
	}
}

// keepAlive sends a keepalive request. It switches to GET_PARAMETER if the server supports that, because some servers
// do not reset their timeout on OPTIONS. A missing response is an error only if no media arrives either.
func (v *Client) keepAlive(ctx context.Context) error {
	before := v.Stats().Packets
	res, err := v.do(ctx, v.session.keepAliveMethod, v.session.url, nil)
	var s *StatusError
	switch {
	case errors.As(err, &s):
		return v.keepAliveRefused(s)
	case errors.Is(err, context.DeadlineExceeded) && v.Stats().Packets != before:
		return nil
	case err == nil && v.session.upgradeKeepAlive(res.Header):
		return v.keepAlive(ctx)
	}
	return err
}

// keepAliveRefused handles an error response to a keepalive. A non-nil result ends Run.
func (v *Client) keepAliveRefused(s *StatusError) error {
	v.session.downgradeKeepAlive(s.Code)
	switch {
	case v.opts.Refused != nil:
		return v.opts.Refused(s)
	case s.Code == 454: // Session Not Found
		return s
	}
	return nil
}

func (v *Client) teardown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), teardownTimeout)
	defer cancel()
	// The session ends regardless of the response.
	_, _ = v.Request(ctx, "TEARDOWN", v.session.url, nil, nil)
}

// awaitLatePackets waits up to byeDelay after an RTCP BYE, because RTP packets that were sent before the BYE may arrive
// after it.
func (v *Client) awaitLatePackets(ctx context.Context) {
	t := time.NewTimer(byeDelay)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	case <-v.conn.dead:
	}
}

// Teardown sends TEARDOWN without waiting for the response, and closes the Client.
func (v *Client) Teardown() {
	if v.session.id != "" {
		req := v.withHeaders(&wire.Request{Method: "TEARDOWN", URL: v.session.url}, int(v.pending.cseq.Add(1)))
		v.conn.write(req.Append(nil), time.Now().Add(teardownTimeout)) //nolint:errcheck // closing anyway
	}
	v.Close()
}

// reportLoop sends RTCP receiver reports. Some servers accept no other keepalive.
func (v *Client) reportLoop() {
	tick := time.NewTicker(v.reportInterval)
	defer tick.Stop()
	for {
		select {
		case <-v.conn.dead:
			return
		case <-tick.C:
			for _, t := range v.tracks {
				if !t.refused {
					v.sendReport(t)
				}
			}
		}
	}
}

func (v *Client) sendReport(t *track) {
	const headerLen = 4 // of an interleaved frame
	b := t.appendReport(make([]byte, headerLen, 128), v.ssrc, time.Since(v.start))
	if t.cipher != nil {
		var err error
		if b, err = t.cipher.encryptRTCP(b, headerLen); err != nil {
			return
		}
	}
	if v.opts.Transport == "udp" {
		t.udp.send(t.udp.rtcp, b[headerLen:], t.udp.rtcpTo)
		return
	}
	if t.reports.channel >= 0 {
		n := len(b) - headerLen
		b[0], b[1], b[2], b[3] = '$', byte(t.reports.channel), byte(n>>8), byte(n)
		v.conn.write(b, time.Now().Add(v.opts.Timeout)) //nolint:errcheck // write closes the connection on error
	}
}
