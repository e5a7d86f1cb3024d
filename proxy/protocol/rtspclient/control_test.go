package rtspclient

import (
	"net"
	"slices"
	"strings"
	"testing"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

func TestControlWithLeadingSlash(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		session, track string // a=control
		accepts        string // the path of the only track
		refusal        int
		want           []string
	}{
		"appended":       {"*", "/t0", "/cam/t0", 404, []string{"SETUP /cam/t0", "PLAY /cam"}},
		"rooted":         {"*", "/cam/t0", "/cam/t0", 404, []string{"SETUP /cam/cam/t0", "SETUP /cam/t0", "PLAY /cam"}},
		"rooted session": {"/s", "/s/t0", "/s/t0", 500, []string{"SETUP /cam/s/t0", "SETUP /s/t0", "PLAY /s"}},
		"neither":        {"*", "/t0", "", 404, []string{"SETUP /cam/t0", "SETUP /t0"}},
		"no slash":       {"*", "t0", "", 404, []string{"SETUP /cam/t0"}},
		"refused login":  {"*", "/t0", "", 401, []string{"SETUP /cam/t0"}},
	} {
		pathOf := func(req *wire.Request) string { return "/" + strings.SplitN(req.URL, "/", 4)[3] }
		s := newScriptedServer(t, func(_ net.Conn, req *wire.Request, res *wire.Response) *wire.Response {
			switch {
			case req.Method == "DESCRIBE":
				text := strings.NewReplacer("m=", "a=control:"+c.session+"\r\nm=", "trackID=0", c.track)
				res.Body = []byte(text.Replace(oneVideo))
			case req.Method == "SETUP" && pathOf(req) != c.accepts:
				res.Code = c.refusal
			}
			return res
		})
		v, err := Open(t.Context(), Options{URL: "rtsp://" + s.addr + "/cam", Timeout: proxytest.Timeout})
		if err == nil {
			v.Close()
		}
		var got []string
		for _, req := range append(s.requests("SETUP"), s.requests("PLAY")...) {
			got = append(got, req.Method+" "+pathOf(req))
		}
		if !slices.Equal(got, c.want) || (err == nil) != (c.accepts != "") {
			t.Errorf("%s: requests %q, error %v; want %q", name, got, err, c.want)
		}
	}
}
