package rtmp

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

func endpointAt(t testing.TB, raw string) endpoint {
	t.Helper()
	u, err := url.Parse(raw)
	proxytest.Must(t, err)
	return newEndpoint(u, nil)
}

func TestSplitURL(t *testing.T) {
	f := func(raw, wantApp, wantKey string) {
		t.Helper()
		if e := endpointAt(t, raw); e.app != wantApp || e.streamName() != wantKey {
			t.Errorf("%s: got %q and %q", raw, e.app, e.streamName())
		}
	}
	f("rtmp://h/live/a/b?x=1", "live", "a/b?x=1")
	f("rtmp://h/live%2Finstance/key", "live/instance", "key")
	f("rtmp://h/cam", "cam", "")
	f("rtmp://anna:s%26@h/live/cam", "live", "cam?pass=s%26&user=anna")
	f("rtmp://anna:s@h/live/cam?x=1", "live", "cam?x=1&pass=s&user=anna")
	f("rtmp://h/live%2Fi/a^b|caméra", "live/i", "a^b|caméra")
	f("rtmp://h/live/a%23b%20c%2523", "live", "a#b c%23")
	f("rtmp://h/live/a%2Bb%3D?s=%23%3D", "live", "a%2Bb%3D?s=%23%3D")
}

func TestRedirectsStayAtTheHost(t *testing.T) {
	f := func(tcURL, want string) {
		t.Helper()
		e := endpointAt(t, "rtmps://live.example/app/key?t=1")
		got := "refused"
		if err := e.redirect(tcURL); err == nil {
			got = e.tcURL()
		}
		if got != want || e.key != "key?t=1" {
			t.Errorf("%q: got %s with the key %s, want %s", tcURL, got, e.key, want)
		}
	}
	f("", "rtmps://live.example/app")
	f("/other/instance?a=b", "rtmps://live.example/other/instance?a=b")
	f("//LIVE.example:444/other/key", "rtmps://LIVE.example:444/other")
	f("rtmp://live.example/app", "refused")
	f("rtmps://other.example/app", "refused")
	f("rtmps://live.example@other.example/app", "refused")
	f("//other.example/app", "refused")
	f("%", "refused")
}

func FuzzRejection(f *testing.F) {
	f.Add("//h:1/a?b", "[ authmod=adobe ] : ?reason=needauth&salt=a&opaque=b")
	f.Fuzz(func(t *testing.T, tcURL, description string) {
		e := endpointAt(t, "rtmp://anna:s3cret@h/app/key")
		query, _ := nextAdobeQuery(e.user, "authmod=adobe&user=anna", description)
		e.redirect(tcURL) //nolint:errcheck // it must hold either way
		if host, _ := e.hostPort(); !strings.EqualFold(host, "h") || len(query) > len(description)+100 {
			t.Errorf("connects to %s with %q", host, query)
		}
	})
}

// listen serves each connection with serve, after the handshake, and returns the URL of the server.
func listen(t *testing.T, serve func(*dialog)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	proxytest.Go(t, func(ctx context.Context) {
		var wg sync.WaitGroup
		defer wg.Wait()
		context.AfterFunc(ctx, func() { l.Close() })
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			context.AfterFunc(ctx, func() { c.Close() })
			wg.Go(func() {
				defer c.Close()
				if d := (&dialog{conn: newConn(c, serverChunkSize)}); d.handshake() == nil {
					serve(d)
				}
			})
		}
	})
	return "rtmp://" + l.Addr().String()
}

func reject(d *dialog, more ...any) {
	info := append(object("level", "error", "code", "NetConnection.Connect.Rejected"), object(more...)...)
	d.send(0, control(typeSetChunkSize, serverChunkSize), call("_error", 1, nil, info)) //nolint:errcheck // it has left
}

// acceptLikeWowza demands Adobe's authentication of anna with the password s3cret.
func acceptLikeWowza(d *dialog) bool {
	hash := func(s string) string {
		sum := md5.Sum([]byte(s))
		return base64.StdEncoding.EncodeToString(sum[:])
	}
	r, _ := d.readCommand()
	_, query, _ := strings.Cut(r.field(0, "app"), "?")
	q, _ := url.ParseQuery(strings.ReplaceAll(query, "+", "%2B"))
	switch {
	case !q.Has("user"):
		reject(d, "description", "[ AccessManager.Reject ] : [ code=403 need auth; authmod=adobe ] : ")
	case !q.Has("response"):
		reject(d, "description", "[ authmod=adobe ] : ?reason=needauth&user=anna&salt=a+b=&challenge=c&opaque=o+/=")
	case q.Get("response") != hash(hash("annaa+b=s3cret")+"o+/="+q.Get("challenge")), q.Get("opaque") != "o+/=":
		reject(d, "description", "[ authmod=adobe ] : ?reason=authfailed")
	default:
		return d.connect(r) == nil && d.readRequest() == nil
	}
	return false
}

func TestConnectFollowsRedirectsAndAuthenticates(t *testing.T) {
	requests := make(chan string, 1)
	wowza := listen(t, func(d *dialog) {
		if acceptLikeWowza(d) && d.confirmPublish() == nil {
			app, _, _ := strings.Cut(d.app, "?")
			requests <- app + " " + d.request.key
		}
	})
	redirectTo := func(tcURL string) string {
		return listen(t, func(d *dialog) {
			d.readCommand() //nolint:errcheck // any will do
			reject(d, "ex", object("code", 302.0, "redirect", tcURL))
		})
	}
	f := func(server, user, want string) {
		t.Helper()
		c, err := dialPush(t.Context(), endpointAt(t, strings.Replace(server, "//", "//"+user, 1)+"/live/show"))
		got := fmt.Sprint(err)
		if err == nil {
			got = <-requests + "."
			c.Close()
		}
		e, ok := errors.AsType[*live.SourceError](err)
		isRefused := ok && e.Reason == proxy.OriginRefused
		if !strings.Contains(got, want) || isRefused != strings.Contains(got, "Rejected") {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(wowza, "anna:s3cret@", "live show.")
	f(wowza, "anna:wrong@", errWrongPassword.Error())
	f(wowza, "", errNoPassword.Error())
	f(redirectTo(wowza+"/other"), "anna:s3cret@", "other show.")
	f(redirectTo(strings.Replace(wowza, "127.0.0.1", "localhost", 1)), "anna:s3cret@", "only to the scheme")
	f(redirectTo("/again"), "", "Connect.Rejected")
}

func TestOnlyPushesConnectAsEncoders(t *testing.T) {
	names := make(chan string, 1)
	server := listen(t, func(d *dialog) {
		r, _ := d.readCommand()
		names <- r.field(0, "flashVer")
		reject(d)
	}) + "/live/show"
	_, err := Open(t.Context(), livetest.Dial(t, t.Context(), server), live.OpenSourceOptions{})
	if name := <-names; !strings.HasPrefix(name, "LNX ") {
		t.Errorf("a source connects as %q: %v", name, err)
	}
	_, err = dialPush(t.Context(), endpointAt(t, server))
	if name := <-names; !strings.HasPrefix(name, "FMLE/") {
		t.Errorf("a push connects as %q: %v", name, err)
	}
}

func TestClientRespondsToCalls(t *testing.T) {
	peer := script(string(encode(0, initialChunkSize, []message{
		call("onBWDone", 0, nil), call("_result", 3, nil), call("_onbwcheck", 7, nil),
	})))
	c := &client{conn: newConn(peer, initialChunkSize)}
	c.await(func(command) bool { return false }) //nolint:errcheck // EOF
	want := encode(0, initialChunkSize, []message{call("_result", 7, nil, nil)})
	if got := peer.out.String(); got != string(want) {
		t.Errorf("sent %q, want %q", got, want)
	}
}

func TestClientTakesResultsWithTransactionZero(t *testing.T) {
	c := &client{conn: newConn(script(string(encode(0, initialChunkSize, []message{
		call("_result", 0, nil, object("code", "NetConnection.Connect.Success")), call("onBWDone", 0, nil, 8192.0),
		call("_error", 0, nil, object("level", "error", "code", "NetConnection.Call.Failed")),
		call("_result", 0, nil, 5.0),
	}))), clientChunkSize)}
	if err := c.createStream("live", ""); err != nil || c.stream != 5 {
		t.Errorf("stream %d: %v", c.stream, err)
	}
}

func TestMediaMTXRefusesAViewer(t *testing.T) {
	err := new(client).checkStatus(parseCommand(status("error", "NetStream.Play.Failed", "authentication failed").Body))
	if e, ok := errors.AsType[*live.SourceError](err); !ok || e.Reason != proxy.OriginRefused {
		t.Errorf("got %v", err)
	}
}

func TestServerErrorsHideTheStreamKey(t *testing.T) {
	c := &client{endpoint: endpoint{key: "abcd-efgh?token=s3cret"}}
	f := func(level, code string, want proxy.Reason) {
		t.Helper()
		err := c.checkStatus(parseCommand(status(level, code, "abcd-efgh with s3cret").Body))
		e, ok := errors.AsType[*live.SourceError](err)
		if !ok || e.Reason != want || strings.Contains(e.Error(), "abcd") || strings.Contains(e.Error(), "s3cret") {
			t.Errorf("%s: got %v, want %s", code, err, want)
		}
	}
	f("error", "NetStream.Play.StreamNotFound", proxy.NotFound)
	f("error", "NetConnection.Connect.Rejected", proxy.OriginRefused)
	f("error", "NetStream.Publish.BadName", proxy.OriginBad)
	f("status", "NetStream.Play.UnpublishNotify", proxy.OriginDown)
}
