package srt

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/transport/srtconn"
)

func TestStreamIDs(t *testing.T) {
	f := func(id, want string) {
		t.Helper()
		got := "refused"
		if v, err := parseStreamID(proxy.Viewer{}, id); err == nil {
			got = strings.Join(strings.Fields(v.Method+" "+v.Path+" "+v.Query+" "+v.Authorization), " ")
		} else if strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: the error is %q", id, err)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", id, got, want)
		}
	}
	login := proxytest.BasicAuth("anna", "s3cret")
	f("#!::r=live/cam,m=publish", "PUBLISH /live/cam")
	f("#!::r=/live/cam", "PLAY /live/cam")
	f("#!::m=request,t=stream,h=example.com,r=live/cam,bmd_uuid=1", "PLAY /live/cam")
	f("#!::r=live/cam,m=publish,u=anna,s=s3cret", "PUBLISH /live/cam "+login)
	f("#!::r=live/cam?backup=1,m=publish,s=a+b=", "PUBLISH /live/cam backup=1&token=a%2Bb%3D")
	f("#!::h=live/cam?secret=x,m=publish", "PUBLISH /live/cam secret=x")
	f("%23%21%3A%3Ar%3Dlive%2Fcam%2Cm%3Dpublish", "PUBLISH /live/cam")
	f("%23!::r=live/cam", "PLAY /live/cam")
	f("publish:live/cam", "PUBLISH /live/cam")
	f("publish%3Alive%2Fcam", "PUBLISH /live/cam")
	f("publish:live/cam#feedbackplay", "PUBLISH /live/cam")
	f("publish:live/cam:anna:s3cret", "PUBLISH /live/cam "+login)
	f("publish:live/cam:anna:s3cret:backup=1", "PUBLISH /live/cam backup=1 "+login)
	f("read:live/my%20cam:token=x", "PLAY /live/my cam token=x")
	f("read:live/cam?token=x", "PLAY /live/cam token=x")
	for _, id := range []string{
		"", "s3cret", "live/s3cret", "read", "read:", "play:s3cret", "read:../s3cret", "read:%s3cret", "#!::m=publish",
		"#!::r=cam,m=s3cret", "#!::r=cam,m=bidirectional", "#!::r=cam,t=file", "%23%s3cret",
	} {
		f(id, "refused")
	}
}

func FuzzStreamID(f *testing.F) {
	f.Add("#!::r=live/cam?a=b,m=publish,u=anna,s=x")
	f.Add("read:live/cam:anna:x:a=b")
	f.Fuzz(func(t *testing.T, id string) {
		if v, err := parseStreamID(proxy.Viewer{}, id); err == nil && (!proxy.IsCleanPath(v.Path) || v.Path == "/") {
			t.Errorf("the path is %q", v.Path)
		}
	})
}

func TestPassphrasesByPath(t *testing.T) {
	const list = "/live/=the old one=\n/live=the #new one /live/vip/a=0123456789\n"
	all, err := ParsePassphrases(list)
	proxytest.Must(t, err)
	for path, want := range map[string][]string{
		"/live": {"the old one=", "the #new one"}, "/live/vip/b": {"the old one=", "the #new one"},
		"/live/vip/a/1": {"0123456789"}, "/lively": nil,
	} {
		if got := all.of(path); !slices.Equal(got, want) {
			t.Errorf("%s: got %q", path, got)
		}
	}
	if got := RedactPassphrases(list); got != "/live=*** /live=*** /live/vip/a=***" {
		t.Error(got)
	}
	for _, list := range []string{
		"s3cret-s3cret", "/s3cret+s3cret==", "s3cret=s3cret-s3cret", "/a=s3cret", "/a=" + strings.Repeat("s3cret", 14),
		"/live/*=s3cret-s3cret",
	} {
		if _, err := ParsePassphrases(list); err == nil || strings.Contains(err.Error()+RedactPassphrases(list),
			"s3cret") {
			t.Errorf("%s: got %v, shown as %s", list, err, RedactPassphrases(list))
		}
	}
}

func TestRejectionCodes(t *testing.T) {
	for reason, want := range map[proxy.Reason]srtconn.Rejection{
		proxy.BadRequest: 1400, proxy.Unauthorized: 1401, proxy.Full: 1402, proxy.TooFast: 1402, proxy.Forbidden: 1403,
		proxy.Banned: 1403, proxy.NotFound: 1404, proxy.ReadOnly: 1405, proxy.AlreadyPublished: 1409,
		proxy.UnsupportedCodec: 1415, proxy.OriginDown: 1502, proxy.OriginRefused: 1502, proxy.Draining: 1503,
	} {
		// The cause is a source's rejection, which is not the viewer's.
		if got := rejectionFor(&proxy.Refusal{Reason: reason, Err: srtconn.RejectBadSecret}); got != want {
			t.Errorf("%s: got %d, want %d", reason, got, want)
		}
	}
	if got := rejectionFor(errors.Join(srtconn.RejectBadSecret)); got != srtconn.RejectBadSecret {
		t.Error(got)
	}
}

func TestStreamIDNamesAHost(t *testing.T) {
	for id, want := range map[string]string{"#!::h=a.test,r=live/a": "a.test", "#!::h=live/a": ""} {
		if v, err := parseStreamID(proxy.Viewer{}, id); err != nil || v.Host != want {
			t.Errorf("%s: got %+v, %v", id, v, err)
		}
	}
}

func TestDefaultStreamIDOnlyPlays(t *testing.T) {
	for _, id := range []string{"", "read:live/cam", "read:/my%3Acam"} {
		proxytest.Must(t, (&Flags{Default: id}).Validate())
	}
	for _, id := range []string{
		"live/cam", "read:", "read:/", "read:a/../b", "publish:live/cam", "#!::r=live/cam,m=publish",
		"read:live/cam:anna:s3cret", "read:live/cam:token=s3cret", "read:live/cam?token=s3cret",
	} {
		if err := (&Flags{Default: id}).Validate(); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("-srt.default %s: %v", id, err)
		}
	}
}
