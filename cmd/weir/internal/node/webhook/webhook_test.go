package webhook

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"weir/proxy/monitor/event"
	"weir/proxy/proxytest"
)

// fakeReceivers responds with the status that is the request's host name, or never if that is not a number.
type fakeReceivers struct {
	t   *testing.T
	mu  sync.Mutex
	got map[string][]string // the paths of the events, by host
}

func (f *fakeReceivers) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	mac := hmac.New(sha256.New, []byte("key"))
	mac.Write([]byte(r.Header.Get("webhook-id") + "." + r.Header.Get("webhook-timestamp") + "." + string(body)))
	var e event.Event
	if r.Header.Get("webhook-signature") != "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)) ||
		json.Unmarshal(body, &e) != nil {
		f.t.Errorf("invalid request: %v %s", r.Header, body)
	}
	f.mu.Lock()
	f.got[r.URL.Host] = append(f.got[r.URL.Host], e.Path)
	f.mu.Unlock()
	code, err := strconv.Atoi(r.URL.Host)
	if err != nil {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: code, Body: http.NoBody, Header: http.Header{"Location": {"http://200"}}}, nil
}

func (f *fakeReceivers) paths(host string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.got[host])
}

func startWebhooks(t *testing.T, urls ...string) (*event.Log, *Sender, *fakeReceivers) {
	events, f := event.NewLog(), &fakeReceivers{t: t, got: map[string][]string{}}
	w := New(Options{urls, "whsec_a2V5"}, events, prometheus.NewRegistry(), proxytest.Logger(t))
	w.client.Transport = f
	proxytest.Background(t, w.Run)
	return events, w, f
}

func TestStopDeliversTheLastEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, f := event.NewLog(), &fakeReceivers{t: t, got: map[string][]string{}}
		o := Options{[]string{"http://200", "http://hangs"}, "whsec_a2V5"}
		w := New(o, events, prometheus.NewRegistry(), proxytest.Logger(t))
		w.client.Transport = f
		events.Publish(event.Event{Path: "a"})
		events.Publish(event.Event{Path: "b"})
		ctx, stop := context.WithCancel(t.Context())
		stop()
		began := time.Now()
		proxytest.Must(t, w.Run(ctx))
		if got := f.paths("200"); len(got) != 2 || time.Since(began) > flushTimeout {
			t.Errorf("%v have been delivered, in %v", got, time.Since(began))
		}
	})
}

func TestWebhookRetriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, w, f := startWebhooks(t, "http://hangs/s3cret", "http://503", "http://404", "http://302", "http://200")
		events.Publish(event.Event{Path: "a"})
		events.Publish(event.Event{Path: "b"})
		if synctest.Wait(); len(f.paths("200")) != 2 {
			t.Error("the other receivers delay the working one")
		}
		time.Sleep(time.Hour)
		for host, want := range map[string]string{
			"hangs": "aaaaabbbbb", "503": "aaaaabbbbb", "404": "ab", "302": "ab", "200": "ab",
		} {
			if got := strings.Join(f.paths(host), ""); got != want {
				t.Errorf("%s got %s, want %s", host, got, want)
			}
		}
		if err := w.Ready(); err == nil || err.Error() != "cannot deliver events to http://hangs" {
			t.Errorf("Ready() = %v", err)
		}
	})
}

func TestWebhookBacklogIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, _, f := startWebhooks(t, "http://hangs")
		for range 3 * event.Capacity {
			events.Publish(event.Event{})
		}
		if n := len(events.Recent()); n != event.Capacity {
			t.Errorf("the log has %d events", n)
		}
		time.Sleep(maxEventAge + 5*time.Minute)
		events.Publish(event.Event{Path: "new"})
		synctest.Wait()
		if got := f.paths("hangs"); got[len(got)-1] != "new" {
			t.Error("a new event waits for old ones")
		}
	})
}

func TestOptions(t *testing.T) {
	for want, o := range map[string]Options{
		"needs -admin.webhook-secret": {URLs: []string{"https://a/s3cret"}},
		"base64":                      {Secret: "whsec_!s3cret"},
		"ftp://a: must be an http":    {[]string{"ftp://a/s3cret"}, "key"},
		"***: must be an http":        {[]string{"a/s3cret"}, "key"},
	} {
		if err := o.Validate(); err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
