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
	maxKeepAlive    = 25 * time.Second       // many servers mean 30 s or 60 s and do not say so
	teardownTimeout = 2 * time.Second        // a viewer that leaves waits no longer for the answer
	byeDelay        = 100 * time.Millisecond // RTCP may overtake the last packets, or the first of another SSRC
)

// ErrBye is how Run ends when every track's source has said that it is over
// (RTCP BYE).
var ErrBye = errors.New("stream ended: the source said goodbye")

// Run counts packets and keeps the session alive, until ctx is done or the
// stream ends. Asked to stop, it sends TEARDOWN, waits for the answer at most
// 2 s and returns nil; else the error says how the stream ended. It closes the
// viewer and is called once.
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

// keepAlive tells the server that we are still there: by GET_PARAMETER if it says that it knows
// that, since to some OPTIONS is no sign of life. A server that does not answer is taken for dead only if
// no media comes either.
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

// refused says whether a sign of life that was not to the server's liking ends the stream.
func (v *Client) keepAliveRefused(s *StatusError) error {
	v.session.downgradeKeepAlive(s.Code)
	switch {
	case v.opts.Refused != nil:
		return v.opts.Refused(s)
	case s.Code == 454: // nothing will come any more
		return s
	}
	return nil
}

func (v *Client) teardown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), teardownTimeout)
	defer cancel()
	// The viewer leaves whatever the server says.
	_, _ = v.Request(ctx, "TEARDOWN", v.session.url, nil, nil)
}

// late waits for packets that BYE has overtaken.
func (v *Client) awaitLatePackets(ctx context.Context) {
	t := time.NewTimer(byeDelay)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	case <-v.conn.dead:
	}
}

// Leave ends the viewer as Close does, and tells the server, for whose answer it does not wait.
func (v *Client) Teardown() {
	if v.session.id != "" {
		req := v.withHeaders(&wire.Request{Method: "TEARDOWN", URL: v.session.url}, int(v.pending.cseq.Add(1)))
		v.conn.write(req.Append(nil), time.Now().Add(teardownTimeout)) //nolint:errcheck // it is over anyway
	}
	v.Close()
}

// report sends receiver reports: some servers take nothing else for a sign of life.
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
	const headerLen = 4 // for the head of a frame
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
		v.conn.write(b, time.Now().Add(v.opts.Timeout)) //nolint:errcheck // it has ended the viewer
	}
}
