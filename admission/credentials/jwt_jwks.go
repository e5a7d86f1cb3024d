package credentials

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

const (
	// The JWKS is fetched every jwksInterval, with a timeout of jwksTimeout.
	jwksInterval = 5 * time.Minute
	jwksTimeout  = 10 * time.Second
	// jwksRetryMin and jwksRetryMax bound the exponential backoff after a failed fetch.
	jwksRetryMin = time.Second
	jwksRetryMax = time.Minute
	// jwksMinInterval is the minimum time between fetches triggered by a token, which any client can make up.
	jwksMinInterval = 10 * time.Second
	// jwksWaitTimeout is how long such a token waits for the JWKS to be fetched again.
	jwksWaitTimeout = 2 * time.Second
	// jwksRetryAfter is the Retry-After for viewers that arrive before the first successful fetch.
	jwksRetryAfter = 5 * time.Second

	maxJWKS = 1 << 20 // bytes
)

// A jwksFetcher keeps a JSON Web Key Set up to date from a URL. The last good keys stay in use while fetches fail.
type jwksFetcher struct {
	url     *url.URL
	client  *http.Client
	log     *zap.Logger
	changed func()

	keys  atomic.Pointer[jwtKeys]
	wake  chan struct{} // requests an early fetch; capacity 1
	ended chan struct{} // closed when run returns

	mu     sync.Mutex
	began  time.Time     // of the latest fetch
	done   chan struct{} // closed when the pending or running fetch ends; nil if there is none
	err    error         // of the latest fetch
	isDown bool          // a fetch and its retry have failed

	text []byte // body of the last successful fetch; used only by run
}

func newJWKSFetcher(text string, algorithms []string, log *zap.Logger) (*jwksFetcher, error) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return nil, errors.New("-admission.jwt: not a URL with a host") // err would reveal credentials in the URL
	}
	for _, a := range algorithms {
		if strings.HasPrefix(a, "HS") {
			return nil, fmt.Errorf(
				"-admission.jwt-algorithms: %s needs a secret file; with public keys, tokens could be forged", a)
		}
	}
	client := &http.Client{
		// fetches are too rare for keep-alive
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return &jwksFetcher{url: u, client: client, log: log, wake: make(chan struct{}, 1), ended: make(chan struct{})}, nil
}

// get returns the current keys, or nil before the first successful fetch.
func (f *jwksFetcher) get() jwtKeys {
	if keys := f.keys.Load(); keys != nil {
		return *keys
	}
	return nil
}

// ready returns why there are no keys, or proxy.DegradedError while the last good keys cannot be refreshed.
func (f *jwksFetcher) ready() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch hasKeys := f.get() != nil; {
	case !hasKeys && f.err == nil:
		return errJWTNoKeys
	case !hasKeys:
		return fmt.Errorf("fetch JWKS from %s: %w", proxy.Redact(f.url), f.err)
	case f.isDown:
		return proxy.DegradedError(fmt.Sprintf("cannot fetch the JWKS from %s, so tokens with new keys are refused: %v",
			proxy.Redact(f.url), f.err))
	}
	return nil
}

// run fetches the keys periodically until ctx is done. It returns immediately if f is nil.
func (f *jwksFetcher) run(ctx context.Context) {
	if f == nil {
		return
	}
	defer close(f.ended)
	for retry := jwksRetryMin; ctx.Err() == nil; {
		f.begin()
		err := f.fetch(ctx)
		f.end(ctx, err)
		pause := jwksInterval
		if err != nil {
			pause, retry = retry, min(2*retry, jwksRetryMax)
		} else {
			retry = jwksRetryMin
		}
		select {
		case <-ctx.Done():
		case <-f.wake:
		case <-time.After(pause):
		}
	}
}

// begin records that a JWKS fetch has started. Pending and new calls of refresh wait for this fetch instead of starting
// another.
func (f *jwksFetcher) begin() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.began = time.Now()
	if f.done == nil {
		f.done = make(chan struct{})
	}
	select {
	case <-f.wake: // this fetch satisfies a pending request
	default:
	}
}

func (f *jwksFetcher) end(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return // waiters return when f.ended is closed
	}
	f.mu.Lock()
	before := f.err
	f.err = err
	f.isDown = err != nil && before != nil
	close(f.done)
	f.done = nil
	f.mu.Unlock()
	switch where := zap.String("url", proxy.Redact(f.url)); {
	case err != nil && before == nil:
		f.log.Warn("JWKS fetch failed", where, zap.Error(err))
	case err == nil && before != nil:
		f.log.Info("JWKS fetch has recovered", where)
	}
}

// refresh requests a fetch, waits for it, and reports whether it has finished. It starts no fetch within
// jwksMinInterval of the previous one.
func (f *jwksFetcher) refresh() bool {
	if f == nil {
		return false
	}
	done := f.requestFetch()
	if done == nil {
		return false
	}
	select {
	case <-done:
		return true
	case <-f.ended:
	case <-time.After(jwksWaitTimeout):
	}
	return false
}

func (f *jwksFetcher) requestFetch() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.done == nil {
		if time.Since(f.began) < jwksMinInterval {
			return nil
		}
		f.done = make(chan struct{})
		proxy.Notify(f.wake)
	}
	return f.done
}

// fetch downloads and installs the keys. Its errors contain no credentials.
func (f *jwksFetcher) fetch(ctx context.Context) (err error) {
	defer proxy.Recover(f.log, proxy.ScopeAuth, func(e error) { err = e })
	ctx, cancel := context.WithTimeout(ctx, jwksTimeout)
	defer cancel()
	text, err := f.download(ctx)
	if err != nil {
		return withoutURL(err)
	}
	keys, err := parseJWKS(text)
	if err != nil {
		return err
	}
	f.keys.Store(&keys)
	if bytes.Equal(text, f.text) {
		return nil
	}
	f.text = text
	f.log.Info("JWKS loaded", zap.String("url", proxy.Redact(f.url)), zap.Int("keys", len(keys)))
	if f.changed != nil {
		f.changed()
	}
	return nil
}

func (f *jwksFetcher) download(ctx context.Context) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, f.url.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/jwk-set+json, application/json") // RFC 7517 §8.5
	res, err := f.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("HTTP status %d", res.StatusCode)
	}
	text, err := io.ReadAll(io.LimitReader(res.Body, maxJWKS+1))
	if len(text) > maxJWKS {
		return nil, fmt.Errorf("response is larger than %d bytes", maxJWKS)
	}
	return text, err
}
