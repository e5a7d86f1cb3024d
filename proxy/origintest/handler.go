package origintest

import (
	"sync/atomic"

	"github.com/bluenviron/gortsplib/v4"
	"github.com/bluenviron/gortsplib/v4/pkg/base"
	"github.com/bluenviron/gortsplib/v4/pkg/liberrors"
)

// Paths that are told apart from others.
const (
	clockPath = "/live/clock"
	vodPath   = "/vod/clip"
)

// rtpInfo carries a handler's own RTP-Info past gortsplib, which would overwrite
// it, to OnResponse.
const rtpInfo = "X-Rtp-Info"

// signalling answers RTSP requests.
type rtspHandler struct {
	opt     *Options
	clip    *clip
	seen    *counters
	faults  *faults
	ssrcs   *ssrcPatcher
	streams map[string]*stream // by path; filled in before the first connection

	playing atomic.Int32 // sessions
}

// A session is what is kept with a gortsplib session. Only that one's goroutine
// touches it.
type session struct {
	playing bool
	player  *vodPlayer // of the stored stream; nil before its first PLAY
}

// gortsplib takes any handler and would not complain about a typo.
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

// OnRequest counts.
func (g *rtspHandler) OnRequest(_ *gortsplib.ServerConn, req *base.Request) {
	g.seen.request(string(req.Method))
}

// OnResponse corrects what gortsplib wrote into an answer.
func (g *rtspHandler) OnResponse(_ *gortsplib.ServerConn, res *base.Response) {
	g.ssrcs.patchTransport(res)
	if v, given := res.Header[rtpInfo]; given {
		res.Header["RTP-Info"] = v
		delete(res.Header, rtpInfo)
	}
}

// OnDescribe answers with the description of a stream, if there is one.
func (g *rtspHandler) OnDescribe(ctx *gortsplib.ServerHandlerOnDescribeCtx) (*base.Response, *gortsplib.ServerStream, error) {
	res, s, err := g.find(ctx.Conn, ctx.Request, ctx.Path)
	if s == nil {
		return res, nil, err
	}
	if s.vodSDP != nil {
		res.Body = s.vodSDP
		return res, nil, nil
	}
	return res, s.ServerStream, nil
}

// OnSetup answers with a stream, if there is one; gortsplib does the rest.
func (g *rtspHandler) OnSetup(ctx *gortsplib.ServerHandlerOnSetupCtx) (*base.Response, *gortsplib.ServerStream, error) {
	res, s, err := g.find(ctx.Conn, ctx.Request, ctx.Path)
	if s == nil {
		return res, nil, err
	}
	return res, s.ServerStream, nil
}

// find returns a path's stream, or nil and the answer that says why not.
func (g *rtspHandler) find(c *gortsplib.ServerConn, req *base.Request, path string) (*base.Response, *stream, error) {
	if g.opt.User != "" && !c.VerifyCredentials(req, g.opt.User, g.opt.Password) {
		return &base.Response{StatusCode: base.StatusUnauthorized}, nil, liberrors.ErrServerAuth{}
	}
	s := g.streams[path]
	if s == nil {
		return &base.Response{StatusCode: base.StatusNotFound}, nil, nil
	}
	return okResponse(), s, nil
}

// OnSessionOpen makes the session's own data.
func (g *rtspHandler) OnSessionOpen(ctx *gortsplib.ServerHandlerOnSessionOpenCtx) {
	ctx.Session.SetUserData(&session{})
}

// OnPlay begins or goes on with playing.
func (g *rtspHandler) OnPlay(ctx *gortsplib.ServerHandlerOnPlayCtx) (*base.Response, error) {
	state := ctx.Session.UserData().(*session)
	path, res := ctx.Session.SetuppedPath(), okResponse()
	if s := g.streams[path]; s.vodSDP != nil {
		if state.player == nil {
			state.player = newVODPlayer(ctx.Session, s, g)
		}
		res = state.player.play(ctx.Request)
	}
	if res.StatusCode != base.StatusOK {
		return res, nil
	}
	g.seen.pull(path)
	if !state.playing {
		state.playing = true
		g.playing.Add(1)
	}
	return res, nil
}

// OnPause stops; stored streams keep their position.
func (g *rtspHandler) OnPause(ctx *gortsplib.ServerHandlerOnPauseCtx) (*base.Response, error) {
	g.stop(ctx.Session)
	return okResponse(), nil
}

// OnSessionClose ends what the session began.
func (g *rtspHandler) OnSessionClose(ctx *gortsplib.ServerHandlerOnSessionCloseCtx) {
	g.stop(ctx.Session)
}

func (g *rtspHandler) stop(s *gortsplib.ServerSession) {
	state := s.UserData().(*session)
	if state.player != nil {
		state.player.stop()
	}
	if state.playing {
		state.playing = false
		g.playing.Add(-1)
	}
}

// OnStreamWriteError says nothing about each packet that a slow viewer loses;
// without it, gortsplib would.
func (g *rtspHandler) OnStreamWriteError(*gortsplib.ServerHandlerOnStreamWriteErrorCtx) {}

// OnDecodeError says nothing about each RTCP packet that makes no sense, likewise.
func (g *rtspHandler) OnDecodeError(*gortsplib.ServerHandlerOnDecodeErrorCtx) {}
