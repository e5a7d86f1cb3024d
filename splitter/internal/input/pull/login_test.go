package pull

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/policy/login"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

// startCameraWithPassword runs a node whose only origin requires the password s3cret.
func startCameraWithPassword(t *testing.T, scheme string, password *atomic.Value) (s node, failedLogins func() int) {
	o := newFakeOrigin()
	o.sdp, o.authorization = sdpHead+sdpH264, "Basic Y2FtOnMzY3JldA=="
	t.Cleanup(o.close)
	var refusedOverHTTP atomic.Int64
	s = newNode(t, testOptions{},
		&proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
			link, err := o.dial(ctx, w)
			link.URL.Scheme, link.URL.User = scheme, url.UserPassword("cam", password.Load().(string))
			if scheme == "http" {
				near, far := net.Pipe()
				link.Conn = near
				go func() {
					defer far.Close()
					if _, err := http.ReadRequest(bufio.NewReader(far)); err == nil {
						refusedOverHTTP.Add(1)
						io.WriteString(far, "HTTP/1.0 401 Unauthorized\r\n\r\n") //nolint:errcheck
					}
				}()
			}
			return link, err
		}})
	// An RTSP login takes two requests: one for the challenge, and one with the credentials.
	return s, func() int { return o.count("DESCRIBE")/2 + int(refusedOverHTTP.Load()) }
}

func TestRefusedLoginBacksOff(t *testing.T) {
	for _, scheme := range []string{"rtsp", "http"} {
		synctest.Test(t, func(t *testing.T) {
			var password atomic.Value
			password.Store("wrong")
			s, failedLogins := startCameraWithPassword(t, scheme, &password)
			proxytest.Go(t, func(ctx context.Context) { s.KeepAlive(ctx, "/cam") })
			time.Sleep(time.Hour)
			unattended := failedLogins()
			if unattended < 12 || unattended > 18 {
				t.Errorf("%s: %d logins in an hour without viewers, want one every five minutes", scheme, unattended)
			}
			for range 120 {
				if _, err := s.OpenFor(t.Context(), &proxy.Viewer{},
					live.StreamKey{Path: "/cam"}); !live.IsLoginRefused(err) {
					t.Fatalf("%s: a viewer gets %v, want the origin's refusal", scheme, err)
				}
				time.Sleep(time.Second / 2)
			}
			if n := failedLogins() - unattended; n < 4 || n > 7 {
				t.Errorf("%s: %d logins in a minute with viewers, want one every ten seconds", scheme, n)
			}
		})
	}
}

func TestCorrectedPasswordIsTriedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var password atomic.Value
		password.Store("wrong")
		s, _ := startCameraWithPassword(t, "rtsp", &password)
		proxytest.Go(t, func(ctx context.Context) { s.KeepAlive(ctx, "/cam") })
		time.Sleep(time.Hour)
		password.Store("s3cret")
		time.Sleep(login.MinDelay)
		if s.Active(live.StreamKey{Path: "/cam"}) == nil {
			t.Error("the camera is not pulled with the corrected password")
		}
	})
}

// A camera that supports only Basic authentication is pulled with the URL's credentials.
func TestBasicCredentials(t *testing.T) {
	f := func(user *url.Userinfo, want bool) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) { checkLogin(t, user, want) })
	}
	f(url.UserPassword("cam", "s3cret"), true)
	f(url.UserPassword("cam", "wrong"), false)
	f(nil, false)
}

func checkLogin(t *testing.T, user *url.Userinfo, want bool) {
	o := newFakeOrigin()
	defer o.close()
	o.authorization = "Basic Y2FtOnMzY3JldA==" // cam:s3cret
	up := &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		link, err := o.dial(ctx, w)
		if err == nil {
			link.URL.User = user
		}
		return link, err
	}}
	p := newTestSupervisor(up)
	conn, err := p.describe(t.Context())
	if (err == nil) != want {
		t.Errorf("describe with %v: %v", user, err)
	}
	switch {
	case err == nil:
		conn.close()
	case user == nil && !errors.Is(err, live.ErrViewerChallenged):
		t.Errorf("describe without credentials: %v, want %v", err, live.ErrViewerChallenged)
	case user != nil && proxy.Refused(err).Reason != proxy.OriginRefused:
		t.Errorf("describe with %v: %v, want %s", user, err, proxy.OriginRefused)
	}
}
