package passthrough

import (
	"fmt"
	"strings"
	"testing"
)

// Server-to-client requests reach the viewer, and the viewer's responses reach the origin.
func TestOriginRequestsReachViewer(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	for i, method := range []string{"OPTIONS", "GET_PARAMETER", "SET_PARAMETER", "ANNOUNCE"} {
		request := fmt.Sprintf(
			"%s rtsp://%s/cam RTSP/1.0\r\ncseq: 0%d\r\nSession: 77\r\nX-A: b\r\nContent-Length: 4\r\n\r\nbody",
			method, f.addr, 900+i)
		l.write([]byte(request))
		p.Send("GET_PARAMETER", "")
		l.reply(l.request("GET_PARAMETER"), 200, "")
		p.WantStatus(200)
		req := p.Asked[i]
		if req.Method != method || req.URL != p.URL || string(req.Body) != "body" || req.Header.Get("X-A") != "b" ||
			!strings.HasPrefix(req.Header.Get("Session"), p.Session) {
			t.Fatalf("the viewer received %s %s\n%s%s", req.Method, req.URL, headerText(req.Header), req.Body)
		}
		p.Write(fmt.Sprintf("RTSP/1.0 20%d Yes\r\nX-B: c\r\nCSeq: %s\r\nSession: %s\r\n\r\n", i,
			req.Header.Get("CSeq"), p.Session))
		res := l.response()
		if res.Code != 200+i || res.Header.Get("CSeq") != fmt.Sprint("0", 900+i) ||
			res.Header.Get("Session") != "77" || res.Header.Get("X-B") != "c" {
			t.Errorf("the origin got status %d\n%s", res.Code, headerText(res.Header))
		}
	}
	p.Write("RTSP/1.0 200 OK\r\nCSeq: 12345\r\n\r\n") // matches no request
	l.write([]byte(fmt.Sprintf("REDIRECT rtsp://%s/cam RTSP/1.0\r\nCSeq: 5\r\nLocation: rtsp://198.51.100.7/\r\n\r\n",
		f.addr)))
	if res := l.response(); res.Code != 200 || res.Header.Get("CSeq") != "5" {
		t.Errorf("REDIRECT got status %d\n%s", res.Code, headerText(res.Header))
	}
	if len(p.Asked) != 4 {
		t.Errorf("the viewer received %v", p.Asked)
	}
}

// Once the viewer has too many server-to-client requests outstanding, the relay responds on its behalf.
func TestUnansweredOriginRequestsAreBounded(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	_, l := playOneTrack(e, f, "/cam", overTCP)
	for range maxOriginRequests + 1 {
		l.write([]byte("OPTIONS * RTSP/1.0\r\nCSeq: 5\r\n\r\n"))
	}
	if res := l.response(); res.Code != 200 || res.Header.Get("CSeq") != "5" {
		t.Errorf("status %d\n%s", res.Code, headerText(res.Header))
	}
}
