package splitter

import (
	"context"
	"errors"
	"strings"

	"weir/proxy"
	"weir/proxy/rtsp"
)

// ServeRTSP implements proxy.Handler. Recordings are left to the next rung, but for films, and with them viewers who may have nothing
// else.
func (s *Splitter) ServeRTSP(ctx context.Context, rc *proxy.RTSPConn) {
	if s.leaves(ctx, rc) {
		s.env.Next.ServeRTSP(ctx, rc)
		return
	}
	out := newConn(s, rc)
	c := s.rtsp.NewConn(rc, out)
	defer context.AfterFunc(ctx, func() {
		defer proxy.Recover(s.log, proxy.ScopeRTSP, out.fail)
		letFilmsGo(filmViewersOf(c))
		letGo(viewsOf(c))
		c.End("its time is over")
	})()
	c.Serve(ctx)
	out.work.Wait()
}

// viewsOf are the sessions that were made on a connection, without those that watch films.
func viewsOf(c *rtsp.Conn) (all []*session) {
	for _, s := range c.Sessions() {
		if v, ok := s.Player.(*session); ok {
			all = append(all, v)
		}
	}
	return all
}

// leaves reports whether the next rung is to have the connection: for a stored
// stream, one that is to be talked to or replayed (ONVIF streaming §5.3 and §6), or a session that
// is none of ours (RFC 2326 §1.1: it may have been made on another connection).
func (s *Splitter) leaves(ctx context.Context, rc *proxy.RTSPConn) bool {
	req, recorded := rc.First, rc.Viewer.Recorded
	switch needs := req.Header.Get("Require"); {
	case strings.Contains(needs, "backchannel"), strings.Contains(needs, "onvif-replay") && !s.films.has(rc.Viewer.Path):
		return true
	case req.Header.Get("Session") != "":
		return !s.films.has(rc.Viewer.Path) && (recorded || !s.has(rc.Viewer.Path))
	case req.Method != "DESCRIBE" && req.Method != "SETUP" && !recorded:
		return false
	}
	if film, _ := s.filmOf(ctx, rc.Viewer); film != nil || recorded {
		return film == nil
	}
	_, err := s.lookup(ctx, rc.Viewer, s.nameOf(rc.Viewer, rc.Viewer.Taken))
	if verdict := (*stored)(nil); errors.As(err, &verdict) {
		rc.SetDescribeResult(verdict.found.Swap(nil))
	}
	return errors.Is(err, errStored)
}
