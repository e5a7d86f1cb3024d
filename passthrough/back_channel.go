package passthrough

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
)

// A request for a back channel is a write. If the viewer can have none, it is served as if it had not asked.

// errNoBackChannel says that a DESCRIBE is to be repeated without the option.
var errNoBackChannel = &proxy.Refusal{
	Reason: proxy.UnknownFeature, Err: errors.New("the origin offers no back channel, or the viewer may not write"),
}

// errReplayed ends the relay's use of a connection whose first request passes the handler chain again.
var errReplayed = errors.New("the request is served without a back channel")

func requiresBackChannel(req *wire.Request) bool {
	_, found := rtsp.WithoutBackChannel(req.Header)
	return found
}

func describesBackChannel(req *wire.Request) bool {
	return req.Method == "DESCRIBE" && requiresBackChannel(req)
}

// canSendMedia reports whether the viewer may send media to the origin. Without the edge's credentials, the origin
// decides.
func (uc *upstreamConn) canSendMedia() bool {
	return !uc.hasCredentials || uc.link.AllowsWrites || uc.viewer.rc.Viewer.CanWrite
}

// mayOfferBackChannel reports whether the response to a DESCRIBE has a back channel, or first asks for a login.
func mayOfferBackChannel(res *wire.Response) bool {
	s, err := sdp.Parse(res.Body)
	if err != nil {
		return res.Code == 401
	}
	hasVideo := slices.ContainsFunc(s.Media, func(m sdp.Media) bool { return m.Type == "video" })
	isSpeaker := !hasVideo && bytes.Contains(res.Body, []byte("a=sendonly"))
	return s.BackChannel() || isSpeaker
}

// checkBackChannel returns errNoBackChannel if a DESCRIBE with the response res is to be repeated.
func (c *viewerConn) checkBackChannel(tx *originTransaction, res *wire.Response) error {
	if tx.req.Method != "DESCRIBE" {
		return nil
	}
	isLacking := !mayOfferBackChannel(res)
	c.lacksBackChannel.Store(isLacking && res.Code == 200)
	if isLacking && requiresBackChannel(tx.req) && (res.Code != 200 || c.canReplay(tx)) {
		return errNoBackChannel
	}
	return nil
}

// canReplay reports whether tx can go back to the front, and so join a shared pull. Only the first request of a
// connection can: a later one may answer the challenge of this origin connection.
func (c *viewerConn) canReplay(tx *originTransaction) bool {
	return c.rc.Replayer != nil && tx.number == 1 && !c.in.HasInput()
}

// describeWithoutBackChannel serves a DESCRIBE that has got no back channel.
func (c *viewerConn) describeWithoutBackChannel(ctx context.Context, tx *originTransaction) error {
	if !c.canReplay(tx) {
		tx.req.Header, _ = rtsp.WithoutBackChannel(tx.req.Header)
		return c.forwardSessionless(ctx, tx)
	}
	first := *c.rc.First
	first.Header, _ = rtsp.WithoutBackChannel(first.Header)
	c.mu.Lock()
	c.queue = nil
	c.mu.Unlock()
	c.rc.Replayer.Replay(&first)
	return errReplayed
}

// viewerHeader returns the header of a request, without an option for a back channel that the viewer cannot have.
func (uc *upstreamConn) viewerHeader(req *wire.Request) wire.Header {
	if uc.canSendMedia() && !uc.viewer.lacksBackChannel.Load() {
		return req.Header
	}
	h, _ := rtsp.WithoutBackChannel(req.Header)
	return h
}
