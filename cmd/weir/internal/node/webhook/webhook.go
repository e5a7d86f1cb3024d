// Package webhook posts a node's events to URLs, signed as in Standard Webhooks (standardwebhooks.com).
package webhook

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/event"
)

const (
	attemptTimeout  = 10 * time.Second // of one attempt
	maxAttempts     = 5
	firstRetryDelay = time.Second // triples with each attempt
	// maxEventAge limits the backlog that a receiver gets after an outage.
	maxEventAge = time.Hour
)

// Options holds the flags of webhooks.
type Options struct {
	URLs   []string
	Secret string
}

// Flags defines the flags of webhooks on fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	fs.Var((*urlListFlag)(&o.URLs), "admin.webhook",
		"http or https `URL` that gets a signed POST when a stream or an origin goes up or down; repeatable")
	fs.StringVar(&o.Secret, "admin.webhook-secret", "",
		"`secret` that signs the requests of -admin.webhook. Set it with WEIR_ADMIN_WEBHOOK_SECRET, because command "+
			"lines are visible to other users")
	return o
}

// A urlListFlag is a repeatable flag. One value may hold several URLs separated by spaces.
type urlListFlag []string

func (l *urlListFlag) Set(s string) error {
	*l = append(*l, strings.Fields(s)...)
	return nil
}

func (l *urlListFlag) String() string {
	var all []string
	for _, u := range *l {
		all = append(all, serverOf(u))
	}
	return strings.Join(all, " ")
}

// serverOf returns only the scheme and host of a URL, since the path of a webhook is often its secret.
func serverOf(rawURL string) string {
	if u, err := url.Parse(rawURL); err == nil && u.Host != "" {
		return u.Scheme + "://" + u.Host
	}
	return "***"
}

// Validate returns all errors of the options.
func (o Options) Validate() error {
	_, err := o.key()
	for _, raw := range o.URLs {
		if u, errURL := url.Parse(raw); errURL != nil || !proxy.Schemes[u.Scheme].HTTP || u.Hostname() == "" {
			err = errors.Join(err, fmt.Errorf("-admin.webhook %s: must be an http or https URL", serverOf(raw)))
		}
	}
	return err
}

// key returns the HMAC key. As in Standard Webhooks, a secret that starts with whsec_ continues in base64.
func (o Options) key() ([]byte, error) {
	key := []byte(o.Secret)
	if encoded, ok := strings.CutPrefix(o.Secret, "whsec_"); ok {
		var err error
		if key, err = base64.StdEncoding.DecodeString(encoded); err != nil {
			return nil, errors.New("-admin.webhook-secret: base64 must follow whsec_")
		}
	}
	if len(key) == 0 && len(o.URLs) > 0 {
		return nil, errors.New("-admin.webhook needs -admin.webhook-secret")
	}
	return key, nil
}

// A Sender is the proxy.Part that posts the events. Each receiver gets them in order, from a goroutine of its own.
type Sender struct {
	events    *event.Log
	receivers []*receiver
	key       []byte
	client    *http.Client
	results   *prometheus.CounterVec
	log       *zap.Logger
}

type receiver struct {
	url       string
	events    *event.Reader
	isFailing atomic.Bool // the last event was not delivered
}

// New returns a sender of the events that are published from now on. The options must be valid.
func New(o Options, events *event.Log, reg prometheus.Registerer, log *zap.Logger) *Sender {
	s := &Sender{
		events: events, log: log.Named("webhook"),
		client: &http.Client{
			Timeout: attemptTimeout, Transport: http.DefaultTransport.(*http.Transport).Clone(),
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		results: promauto.With(reg).NewCounterVec(prometheus.CounterOpts{
			Name: "weir_event_webhooks_total",
			Help: "Events for webhooks, by result: delivered, failed after all attempts, or dropped from the backlog.",
		}, []string{"result"}),
	}
	for _, result := range []string{"delivered", "failed", "dropped"} {
		s.results.WithLabelValues(result)
	}
	s.key, _ = o.key()
	for _, u := range o.URLs {
		s.receivers = append(s.receivers, &receiver{url: u, events: events.NewReader()})
	}
	return s
}

// flushTimeout is how long a stop waits for the last events, such as that of an export which it has written.
const flushTimeout = 2 * time.Second

// Run implements proxy.Part. Events that have not been delivered within flushTimeout after ctx is done are lost.
func (s *Sender) Run(ctx context.Context) error {
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	var wg sync.WaitGroup
	for _, r := range s.receivers {
		wg.Go(func() { s.serve(ctx, sending, r) })
	}
	<-ctx.Done()
	defer time.AfterFunc(flushTimeout, cancel).Stop()
	wg.Wait()
	s.client.CloseIdleConnections()
	return nil
}

// Status implements proxy.Part. Webhooks have only metrics.
func (*Sender) Status() any { return struct{}{} }

// Ready implements proxy.Part.
func (s *Sender) Ready() error {
	for _, r := range s.receivers {
		if r.isFailing.Load() {
			return proxy.DegradedError("cannot deliver events to " + serverOf(r.url))
		}
	}
	return nil
}

// serve delivers events until ctx is done, or running is done and none is left.
func (s *Sender) serve(running, ctx context.Context, r *receiver) {
	for {
		previous := r.events.LastID()
		e, err := r.events.Next(running)
		if err != nil && previous < s.events.NewReader().LastID() {
			e, err = r.events.Next(ctx)
		}
		if err != nil {
			return
		}
		s.results.WithLabelValues("dropped").Add(float64(e.ID - previous - 1))
		if time.Since(e.Time) > maxEventAge {
			s.results.WithLabelValues("dropped").Inc()
			continue
		}
		if err = s.deliver(ctx, r.url, e); ctx.Err() != nil {
			return
		}
		result := "delivered"
		if err != nil {
			result = "failed"
		}
		s.results.WithLabelValues(result).Inc()
		if wasFailing := r.isFailing.Swap(err != nil); err != nil && !wasFailing {
			s.log.Warn("cannot deliver an event", zap.String("to", serverOf(r.url)), zap.Error(err))
		}
	}
}

// errRejected is wrapped for a status that another attempt would not change.
var errRejected = errors.New("rejected")

// deliver posts an event until the receiver accepts or rejects it, at most maxAttempts times.
func (s *Sender) deliver(ctx context.Context, to string, e event.Event) error {
	for attempt, delay := 1, firstRetryDelay; ; attempt, delay = attempt+1, 3*delay {
		err := s.post(ctx, to, e)
		if err == nil || errors.Is(err, errRejected) || attempt == maxAttempts || !proxy.Sleep(ctx, delay) {
			return err
		}
	}
}

func (s *Sender) post(ctx context.Context, to string, e event.Event) (err error) {
	defer proxy.Recover(s.log, proxy.ScopeHTTP, func(cause error) { err = cause })
	body, _ := json.Marshal(e) // has no value that can fail
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to, bytes.NewReader(body))
	if err != nil {
		return errors.Unwrap(err) // a *url.Error quotes the URL
	}
	// The ID is unique among edges, and has no dot, which separates the signed fields.
	node := sha256.Sum256([]byte(e.Node))
	id, now := fmt.Sprintf("%x-%d", node[:4], e.ID), strconv.FormatInt(time.Now().Unix(), 10)
	mac := hmac.New(sha256.New, s.key)
	fmt.Fprintf(mac, "%s.%s.%s", id, now, body)
	req.Header = http.Header{
		"Content-Type": {"application/json"}, "User-Agent": {"weir"}, "Webhook-Id": {id}, "Webhook-Timestamp": {now},
		"Webhook-Signature": {"v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))},
	}
	res, err := s.client.Do(req)
	if err != nil {
		return errors.Unwrap(err)
	}
	defer res.Body.Close()
	io.CopyN(io.Discard, res.Body, 4<<10) //nolint:errcheck // only to reuse the connection
	switch code := res.StatusCode; {
	case code/100 == 2:
		return nil
	case code >= 500, code == http.StatusRequestTimeout, code == http.StatusTooManyRequests:
		return fmt.Errorf("status %d", code)
	}
	return fmt.Errorf("%w with status %d", errRejected, res.StatusCode)
}
