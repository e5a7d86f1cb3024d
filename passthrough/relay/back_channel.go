package relay

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/optional"
	"weir/proxy/sdp"
	"weir/proxy/wire"
)

// backChannelOption asks for a track from the viewer to the camera's speaker (ONVIF Streaming §5.3). That is a write.
const backChannelOption = "www.onvif.org/ver20/backchannel"

// errNoBackChannel is the 551 after which a client repeats its DESCRIBE without the option.
var errNoBackChannel = &proxy.Refusal{
	Reason: proxy.UnknownFeature, Err: errors.New("the origin offers no back channel, or the viewer may not write"),
}

func requiresBackChannel(req *wire.Request) bool {
	return slices.ContainsFunc(req.Header.Values("Require"), func(options string) bool {
		return strings.Contains(strings.ToLower(options), "backchannel")
	})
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

// release returns an idle connection to the front, so that the viewer's next DESCRIBE can join a shared pull. It
// reports whether it has done so.
func (c *viewerConn) release() bool {
	if uc := c.upstream.Load(); uc != nil && uc.hasSessions() {
		return false
	}
	conn, ok := c.rc.Conn.(optional.Releaser)
	if !ok || len(c.slots) > 0 || c.in.HasInput() {
		return false
	}
	conn.Release()
	return true
}
