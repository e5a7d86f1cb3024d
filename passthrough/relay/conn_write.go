package relay

import (
	"strconv"
	"time"

	"weir/proxy/wire"
)

// answer gives a request its answer. Answers leave in the order of the requests
// (RFC 2326 §9.1), whichever origin or whoever here they come from.
func (c *viewerConn) respond(ex *exchange, res *wire.Response) {
	encoded := res.Append(nil)
	c.mu.Lock()
	defer c.mu.Unlock()
	ex.response = encoded
	for c.flushing { // by another, who takes this one along: media may not overtake it
		c.flushed.Wait()
	}
	c.flushing = true
	defer func() {
		c.flushing = false
		c.flushed.Broadcast()
	}()
	for len(c.queue) > 0 && c.queue[0].response != nil {
		next := c.queue[0].response
		c.queue = c.queue[1:]
		c.writeResponse(next)
	}
}

// writeResponse frees a request slot and writes b. The caller holds c.mu, which is released during the write.
func (c *viewerConn) writeResponse(b []byte) {
	c.mu.Unlock()
	defer c.mu.Lock()
	<-c.slots
	c.write(b)
}

// write writes to the viewer; whole calls come one after another. A viewer who
// takes nothing for the lag is let go.
func (c *viewerConn) write(b []byte) {
	if len(b) == 0 || c.closed.Load() {
		return
	}
	began := time.Now()
	c.extendDeadline(began)
	c.writing.Add(1)
	_, err := c.rc.Write(b)
	if time.Since(began) > c.relay.opts.Timeout/10 {
		c.lastBlocked.Store(time.Now())
	}
	c.writing.Add(-1)
	if err != nil && !c.closed.Load() {
		c.abort("write: " + err.Error())
	}
}

// holds reports whether the viewer keeps those waiting who have something for him,
// or has lately.
func (c *viewerConn) isBackpressured() bool {
	return c.writing.Load() > 0 || time.Since(c.lastBlocked.Load()) < c.relay.opts.Timeout
}

// extend gives the next write most of the lag at least: to set a deadline for each
// would cost as much as to hand a picture on.
func (c *viewerConn) extendDeadline(now time.Time) {
	lag := c.relay.opts.Lag
	if c.writeDeadline.Load().Sub(now) > lag*3/4 {
		return
	}
	until := now.Add(lag)
	c.writeDeadline.Store(until)
	c.rc.SetWriteDeadline(until) //nolint:errcheck // the write says it
}

// ask passes a request of an origin on to the viewer, and reports whether it
// could: he may have gone, or owe too many answers.
func (c *viewerConn) forwardOriginRequest(uc *upstreamConn, req *wire.Request) bool {
	c.mu.Lock()
	if len(c.originRequests) >= maxOriginRequests || c.closed.Load() {
		c.mu.Unlock()
		return false
	}
	c.cseq++
	number := strconv.Itoa(c.cseq)
	c.originRequests[number] = originRequest{uc, req.Header.Get("CSeq")}
	c.mu.Unlock()
	out := &wire.Request{Method: req.Method, URL: uc.urls.toViewer(req.URL), Body: req.Body}
	out.Header = uc.rewriteOriginRequest(req.Header, number)
	c.write(out.Append(nil))
	return true
}

// reply passes the viewer's answer on to the origin that asked.
func (c *viewerConn) handleResponse(res *wire.Response) {
	number := res.Header.Get("CSeq")
	c.mu.Lock()
	a, ok := c.originRequests[number]
	delete(c.originRequests, number)
	c.mu.Unlock()
	if ok {
		a.upstream.reply(res, a.cseq)
	}
}

// frame passes interleaved data on: receiver reports, or a back channel.
func (c *viewerConn) handleFrame(f *wire.Frame) {
	uc := c.upstream.Load()
	if uc == nil {
		return
	}
	rt := uc.routes.Load()
	if to := rt.up[f.Channel]; to >= 0 && rt.down[to].track.session.playing.Load() {
		c.frameBuf = append(c.frameBuf[:0], '$', byte(to), byte(len(f.Payload)>>8), byte(len(f.Payload)))
		c.frameBuf = append(c.frameBuf, f.Payload...)
		rt.down[to].rewriteFeedback(c.frameBuf[4:])
		uc.write(c.frameBuf)
	}
}

// claim takes a pair of the viewer's channels: the ones he wants, or the next
// that are free. It reports false if there are none.
func (c *viewerConn) claimChannels(want [2]int) ([2]int, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return claimPair(&c.channels, want)
}

func (c *viewerConn) releaseChannels(pair [2]int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	releasePair(&c.channels, pair)
}

// claimPair marks two channels as used: those wanted if they are free, else the
// next even one and the one behind it.
func claimPair(used *[256]bool, want [2]int) ([2]int, bool) {
	ok := func(p [2]int) bool {
		return p[0] >= 0 && p[0] < 256 && p[1] >= 0 && p[1] < 256 && !used[p[0]] && !used[p[1]]
	}
	for n := 0; !ok(want); n += 2 {
		if n > 254 {
			return noChannels, false
		}
		want = [2]int{n, n + 1}
	}
	used[want[0]], used[want[1]] = true, true
	return want, true
}

func releasePair(used *[256]bool, pair [2]int) {
	for _, n := range pair {
		if n >= 0 {
			used[n] = false
		}
	}
}
