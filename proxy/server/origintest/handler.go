package origintest

import (
	"sync/atomic"

	"github.com/bluenviron/gortsplib/v4"
	"github.com/bluenviron/gortsplib/v4/pkg/base"
	"github.com/bluenviron/gortsplib/v4/pkg/liberrors"
)

// The paths of the built-in live stream with video and audio, and of the VOD stream.
const (
	clockPath = "/live/clock"
	vodPath   = "/vod/clip"
)

// rtpInfo is a temporary header that carries RTP-Info to OnResponse, because gortsplib would overwrite the real one.
const rtpInfo = "X-Rtp-Info"

// An rtspHandler implements gortsplib's server callbacks.
type rtspHandler struct {
	opt     *Options
	clip    *clip
	seen    *counters
	faults  *injectedFaults
	ssrcs   *ssrcPatcher
	streams map[string]*stream // by path; complete before the first connection

	playing atomic.Int32 // playing sessions
}

// A session is the user data of a gortsplib session. Only that session's goroutine uses it.
type session struct {
	playing bool
	player  *vodPlayer // nil until the first PLAY of the VOD stream
}

// Check the callbacks at compile time: gortsplib accepts any value as a handler, and would silently ignore a misspelled
// method.
var (
	_ gortsplib.ServerHandlerOnRequest          = (*rtspHandler)(nil)
	_ gortsplib.ServerHandlerOnResponse         = (*rtspHandler)(nil)
	_ gortsplib.ServerHandlerOnDescribe         = (*rtspHandler)(nil)
	_ gortsplib.ServerHandlerOnSessionOpen      = (*rtspHandler)(nil)
	_ gortsplib.ServerHandlerOnSetup            = (*rtspHandler)(nil)
	_ gortsplib.ServerHandlerOnPlay             = (*rtspHandler)(nil)
	_ gortsplib.ServerHandlerOnPause            = (*rtspHandler)(nil)
	_ gortsplib.ServerHandlerOnSessionClose     = (*rtspHandler)(nil)
	_ gortsplib.ServerHandlerOnStreamWriteError = (*rtspHandler)(nil)
	_ gortsplib.ServerHandlerOnDecodeError      = (*rtspHandler)(nil)
)

// OnRequest counts the request.
func (h *rtspHandler) OnRequest(_ *gortsplib.ServerConn, req *base.Request) {
	h.seen.update(func(c *Counts) { c.Requests[string(req.Method)]++ })
}

// OnResponse corrects the SSRC and RTP-Info that gortsplib put in a response.
func (h *rtspHandler) OnResponse(_ *gortsplib.ServerConn, res *base.Response) {
	h.ssrcs.patchTransport(res)
	if v, given := res.Header[rtpInfo]; given {
		res.Header["RTP-Info"] = v
		delete(res.Header, rtpInfo)
	}
}

// OnDescribe responds with the stream's SDP.
func (h *rtspHandler) OnDescribe(
	ctx *gortsplib.ServerHandlerOnDescribeCtx,
) (*base.Response, *gortsplib.ServerStream, error) {
	res, s, err := h.find(ctx.Conn, ctx.Request, ctx.Path)
	if s == nil {
		return res, nil, err
	}
	if s.vodSDP != nil {
		res.Body = s.vodSDP
		return res, nil, nil
	}
	return res, s.ServerStream, nil
}

// OnSetup looks up the stream; gortsplib negotiates the transport.
func (h *rtspHandler) OnSetup(ctx *gortsplib.ServerHandlerOnSetupCtx) (*base.Response, *gortsplib.ServerStream, error) {
	res, s, err := h.find(ctx.Conn, ctx.Request, ctx.Path)
	if s == nil {
		return res, nil, err
	}
	return res, s.ServerStream, nil
}

// find authenticates the request and returns the stream at path, or nil and an error response.
func (h *rtspHandler) find(c *gortsplib.ServerConn, req *base.Request, path string) (*base.Response, *stream, error) {
	if h.opt.User != "" && !c.VerifyCredentials(req, h.opt.User, h.opt.Password) {
		return &base.Response{StatusCode: base.StatusUnauthorized}, nil, liberrors.ErrServerAuth{}
	}
	s := h.streams[path]
	if s == nil {
		return &base.Response{StatusCode: base.StatusNotFound}, nil, nil
	}
	return okResponse(), s, nil
}

// OnSessionOpen creates the session's user data.
func (h *rtspHandler) OnSessionOpen(ctx *gortsplib.ServerHandlerOnSessionOpenCtx) {
	ctx.Session.SetUserData(&session{})
}

// OnPlay starts or resumes playback.
func (h *rtspHandler) OnPlay(ctx *gortsplib.ServerHandlerOnPlayCtx) (*base.Response, error) {
	state := ctx.Session.UserData().(*session)
	path, res := ctx.Session.SetuppedPath(), okResponse()
	if s := h.streams[path]; s.vodSDP != nil {
		if state.player == nil {
			state.player = newVODPlayer(ctx.Session, s, h)
		}
		res = state.player.play(ctx.Request)
	}
	if res.StatusCode != base.StatusOK {
		return res, nil
	}
	h.seen.update(func(c *Counts) {
		c.Pulls++
		c.PullsOf[path]++
	})
	if !state.playing {
		state.playing = true
		h.playing.Add(1)
	}
	return res, nil
}

// OnPause stops playback. A VOD session keeps its position.
func (h *rtspHandler) OnPause(ctx *gortsplib.ServerHandlerOnPauseCtx) (*base.Response, error) {
	h.stop(ctx.Session)
	return okResponse(), nil
}

// OnSessionClose stops playback when a session ends.
func (h *rtspHandler) OnSessionClose(ctx *gortsplib.ServerHandlerOnSessionCloseCtx) {
	h.stop(ctx.Session)
}

func (h *rtspHandler) stop(s *gortsplib.ServerSession) {
	state := s.UserData().(*session)
	if state.player != nil {
		state.player.stop()
	}
	if state.playing {
		state.playing = false
		h.playing.Add(-1)
	}
}

// OnStreamWriteError suppresses gortsplib's log line for each packet that a slow client loses.
func (h *rtspHandler) OnStreamWriteError(*gortsplib.ServerHandlerOnStreamWriteErrorCtx) {}

// OnDecodeError suppresses gortsplib's log line for each invalid RTCP packet.
func (h *rtspHandler) OnDecodeError(*gortsplib.ServerHandlerOnDecodeErrorCtx) {}
