package rtspclient

import (
	"context"
	"errors"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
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
func (c *Client) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	spawn := func(f func()) {
		wg.Go(func() {
			defer proxy.Recover(c.opts.Log, proxy.ScopeSource, c.conn.fail)
			f()
		})
	}
	spawn(c.readLoop)
	if c.opts.Transport == "udp" {
		for _, t := range c.tracks {
			if t.refused {
				continue
			}
			spawn(func() { c.readUDP(t, t.udp.rtp, datagramBuffer, c.handleRTP) })
			spawn(func() { c.readUDP(t, t.udp.rtcp, smallBuffer, c.handleRTCP) })
		}
	}
	spawn(c.reportLoop)
	err := c.supervise(ctx)
	c.Close()
	wg.Wait()
	return err
}

func (c *Client) supervise(ctx context.Context) (err error) {
	defer proxy.Recover(c.opts.Log, proxy.ScopeSource, func(cause error) { err = cause })
	alive := time.NewTicker(min(c.session.timeout/2, maxKeepAlive))
	defer alive.Stop()
	for {
		select {
		case <-ctx.Done():
			c.teardown(ctx)
			return nil
		case <-c.conn.dead:
			return c.conn.cause
		case <-c.allBye:
			if c.awaitLatePackets(ctx); c.allSentBye() {
				return ErrBye
			}
		case <-alive.C:
			if err := c.keepAlive(ctx); err != nil && ctx.Err() == nil {
				return err
			}
		}
	}
}

// keepAlive sends a keepalive request. It switches to GET_PARAMETER if the server supports that, because some servers
// do not reset their timeout on OPTIONS. A missing response is an error only if no media arrives either.
func (c *Client) keepAlive(ctx context.Context) error {
	before := c.Stats().Packets
	res, err := c.do(ctx, c.session.keepAliveMethod, c.session.url, nil)
	var s *StatusError
	switch {
	case errors.As(err, &s):
		return c.keepAliveRefused(s)
	case errors.Is(err, context.DeadlineExceeded) && c.Stats().Packets != before:
		return nil
	case err == nil && c.session.upgradeKeepAlive(res.Header):
		return c.keepAlive(ctx)
	}
	return err
}

// keepAliveRefused handles an error response to a keepalive. A non-nil result ends Run.
func (c *Client) keepAliveRefused(s *StatusError) error {
	c.session.downgradeKeepAlive(s.Code)
	switch {
	case c.opts.Refused != nil:
		return c.opts.Refused(s)
	case s.Code == 454: // Session Not Found
		return s
	}
	return nil
}

func (c *Client) teardown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), teardownTimeout)
	defer cancel()
	// The session ends regardless of the response.
	_, _ = c.Request(ctx, "TEARDOWN", c.session.url, nil, nil)
}

// awaitLatePackets waits up to byeDelay after an RTCP BYE, because RTP packets that were sent before the BYE may arrive
// after it.
func (c *Client) awaitLatePackets(ctx context.Context) {
	select {
	case <-time.After(byeDelay):
	case <-ctx.Done():
	case <-c.conn.dead:
	}
}

// Teardown sends TEARDOWN without waiting for the response, and closes the Client.
func (c *Client) Teardown() {
	if c.session.id != "" {
		req := c.withHeaders(&wire.Request{Method: "TEARDOWN", URL: c.session.url}, int(c.pending.cseq.Add(1)))
		c.conn.write(req.Append(nil), time.Now().Add(teardownTimeout)) //nolint:errcheck // closing anyway
	}
	c.Close()
}

// reportLoop sends RTCP receiver reports. Some servers accept no other keepalive.
func (c *Client) reportLoop() {
	tick := time.NewTicker(c.reportInterval)
	defer tick.Stop()
	for {
		select {
		case <-c.conn.dead:
			return
		case <-tick.C:
			for _, t := range c.tracks {
				if !t.refused {
					c.sendReport(t)
				}
			}
		}
	}
}

func (c *Client) sendReport(t *track) {
	const headerLen = 4 // of an interleaved frame
	b := t.appendReport(make([]byte, headerLen, 128), c.ssrc, time.Since(c.start))
	if t.cipher != nil {
		var err error
		if b, err = t.cipher.encryptRTCP(b, headerLen); err != nil {
			return
		}
	}
	if c.opts.Transport == "udp" {
		t.udp.send(t.udp.rtcp, b[headerLen:], t.udp.rtcpTo)
		return
	}
	if t.reports.channel >= 0 {
		n := len(b) - headerLen
		b[0], b[1], b[2], b[3] = '$', byte(t.reports.channel), byte(n>>8), byte(n)
		c.conn.write(b, time.Now().Add(c.opts.Timeout)) //nolint:errcheck // write closes the connection on error
	}
}
