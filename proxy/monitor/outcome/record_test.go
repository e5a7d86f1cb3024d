package outcome

import (
	"encoding/json"
	"errors"
	"net/http"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
)

// newRecorder returns a Recorder for which a stream is a folder, and only client 1 has played one.
func newRecorder() *Recorder {
	return New(Config{Edge: "edge1", StreamOf: func(v *proxy.Viewer) (string, bool) {
		return path.Dir(v.Path), v.Addr == proxytest.Addr(1)
	}})
}

// response returns the record of a response of the origin o:80 to client 1.
func response(path string, status int) *Record {
	rec := NewRecord(proxytest.NewViewer("http", path, 1))
	rec.Trace = new(Trace)
	rec.Trace.SetSupplier("o:80", false)
	rec.SetResponse(status, http.Header{"Via": {"1.1 weir"}})
	return &rec
}

func refusal(path string, client int, reason proxy.Reason, cause error) *Record {
	rec := NewRecord(proxytest.NewViewer("http", path, client))
	rec.Refusal = &proxy.Refusal{Reason: reason, Err: cause}
	status, _ := rec.Refusal.HTTP()
	rec.SetResponse(status, nil)
	return &rec
}

func wantInLine(t *testing.T, rec *Record, texts ...string) {
	t.Helper()
	newRecorder().Add(rec)
	line := string(rec.AppendJSON(nil))
	for _, text := range texts {
		if !strings.Contains(line, text) || strings.Contains(line, "s3cret") {
			t.Errorf("%s\nwant %s, and no secret", line, text)
		}
	}
}

func TestResults(t *testing.T) {
	for status, want := range map[int]Result{
		200: Served, 304: Served, 403: Rejected, 404: Rejected, 501: Rejected, 429: Failed, 502: Failed, 522: Failed,
	} {
		wantInLine(t, response("/a", status), `"result":"`+string(want), `"edge":"edge1","origin":"o:80"`)
	}
	secret := AtOrigin("cam:554", errors.New("s3cret"))
	wantInLine(t, refusal("/a", 1, proxy.OriginDown, secret), `"failed","reason":"origin-down"`, `"origin":"cam:554"`)
	wantInLine(t, refusal("/a", 1, proxy.Unauthorized, secret), `"rejected","reason":"unauthorized"`)
	wantInLine(t, refusal("/a", 1, proxy.Full, errors.New("a flag")), `"limited","reason":"full","detail":"a flag"`)
	wantInLine(t, refusal("/a", 1, proxy.Full, GuessError("a scan")), `"rejected","reason":"full","detail":"a scan"`)
	wrapped := errors.Join(secret, AdmissionError("expired"))
	wantInLine(t, refusal("/a", 1, proxy.Forbidden, wrapped), `"reason":"forbidden","detail":"expired"`)

	heldBack := refusal("/a", 1, proxy.OriginDown, nil)
	heldBack.SetResponse(200, nil)
	wantInLine(t, heldBack, `"result":"served","request_id"`)
}

func TestErrorAfterAnEventIsNoFailure(t *testing.T) {
	for name, want := range map[string]Result{stream.EventOverHeader: Canceled, "Retry-After": Failed} {
		rec := NewRecord(proxytest.NewViewer("http", "/a", 1))
		rec.SetFastResponse(&proxy.FastResponse{
			Header:  []byte("HTTP/1.1 503 \r\n" + name + ": 1\r\n\r\n"),
			Refusal: &proxy.Refusal{Reason: proxy.OriginDown},
		})
		wantInLine(t, &rec, `"result":"`+string(want))
	}
}

// A new reason with a server error needs a hint, or its requests would count as the client's fault.
func TestServerErrorsAreFailures(t *testing.T) {
	for _, reason := range proxy.Reasons() {
		switch rec := refusal("/a", 1, reason, nil); reason {
		case proxy.BadMethod, proxy.UnknownFeature, proxy.Draining, proxy.PeerChain:
		default:
			rec.classify()
			if rec.Status >= 500 && !rec.result.IsFailure() {
				t.Errorf("%s is %s", reason, rec.result)
			}
		}
	}
}

func TestClientFields(t *testing.T) {
	rec := response("/a", 200)
	rec.Referer, rec.Viewer.UserAgent = "https://u:s3cret@site.test/p;id=s3cret/x?t=s3cret", "Box\x1b[2J\u009b\u202e\"é"
	rec.CMCDSession, rec.CMCDStatus = `cid="x,sid=\"no\"",sid="a,b"`, "bs,rtp=100"
	wantInLine(t, rec, `"referer":"https://site.test/p;id=…/x"`, `"user_agent":"Box\u001b[2J\u009b\u202e\"é"`,
		`"cmcd_sid":"a,b","cmcd_bs":true}`)

	rec = response("/a", 200)
	rec.Viewer.Target = "/a?token=s3cret&CMCD=cid%3D%22a%2Cbs%2Cb%22%2Csid%3D%22s1%22"
	wantInLine(t, rec, `"cmcd_sid":"s1"}`)
}

func FuzzLine(f *testing.F) {
	for _, text := range []string{`sid="a\`, "\xff\n\u2028\U000e0001", "//@", strings.Repeat("\x7f", 70_000)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, s string) {
		rec := NewRecord(&proxy.Viewer{Path: s, Method: s, Subject: s, UserAgent: s, Target: "?CMCD=" + s})
		rec.ID, rec.Referer, rec.CMCDSession, rec.Refusal = NewID(s), s, "sid="+s, &proxy.Refusal{Detail: s}
		if line := rec.AppendJSON(nil); !json.Valid(line) {
			t.Errorf("not JSON: %q", line)
		}
		isControl := func(r rune) bool { return !unicode.IsPrint(r) }
		for _, line := range [][]byte{rec.AppendJSON(nil), rec.AppendCommon(nil)} {
			if len(line) > 16<<10 || strings.IndexFunc(string(line), isControl) != len(line)-1 {
				t.Errorf("not one short line of text: %q", line)
			}
		}
	})
}

func TestAttemptsCountForTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, follower := response("/a", 200), response("/a", 200)
		follower.Trace.Join(leader.Trace)
		for _, origin := range []string{"slow:80", "hedge:80"} {
			leader.Trace.BeginAttempt(origin, false)
			<-time.After(time.Second)
		}
		leader.Trace.SetSupplier("slow:80", false)
		<-time.After(time.Minute)
		wantInLine(t, leader, `"origin":"slow:80","upstream_s":2.000000,"attempts":2`)
		wantInLine(t, follower, `"origin":"slow:80","upstream_s":2.000000,"attempts":0`)
	})
}

func TestRefusalAfterAnEventIsNoFailure(t *testing.T) {
	wantInLine(t, refusal("/live/a.flv", 1, proxy.OriginDown, ErrEventOver), `"result":"canceled"`)
	wantInLine(t, refusal("/live/a.flv", 1, proxy.OriginDown, nil), `"result":"failed"`)
}
