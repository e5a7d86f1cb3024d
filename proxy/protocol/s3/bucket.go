// Package s3 reads objects from private S3-compatible buckets, with AWS Signature Version 4. Keys come from a URL or
// the environment, never from a metadata service.
package s3

import (
	"cmp"
	"encoding/xml"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/smithy-go/aws-http-auth/credentials"
	"github.com/aws/smithy-go/aws-http-auth/sigv4"
	v4 "github.com/aws/smithy-go/aws-http-auth/v4"

	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/outcome"
)

// A Bucket signs the requests for one bucket. It is safe for concurrent use.
type Bucket struct {
	region    string
	prefix    string // of the paths that may be signed
	keys      credentials.Credentials
	rejection atomic.Pointer[Rejection] // with a code of remedies
	errors    errorRun
}

var regionPattern = regexp.MustCompile(`^[\w-]+$`)

// New returns a Bucket for the objects under the path of base. Its keys are the user and password of base, or else
// those of the environment.
func New(base *url.URL, region string) (*Bucket, error) {
	keys := credentials.Credentials{
		AccessKeyID:     os.Getenv("AWS_ACCESS_KEY_ID"),
		SecretAccessKey: os.Getenv("AWS_SECRET_ACCESS_KEY"),
		SessionToken:    os.Getenv("AWS_SESSION_TOKEN"),
	}
	if base.User != nil {
		secret, _ := base.User.Password()
		keys = credentials.Credentials{AccessKeyID: base.User.Username(), SecretAccessKey: secret}
	}
	switch {
	case !proxy.Schemes[base.Scheme].HTTP:
		return nil, errors.New("only for http:// and https://")
	case base.RawQuery != "":
		return nil, errors.New("not for a URL with a query")
	case !regionPattern.MatchString(region):
		return nil, errors.New("must be a region, as in s3=us-east-1")
	case keys.AccessKeyID == "" || keys.SecretAccessKey == "":
		return nil, errors.New("needs KEY:SECRET@ in the URL, or else AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	return &Bucket{region: region, prefix: strings.TrimSuffix(base.Path, "/") + "/", keys: keys}, nil
}

var signer = sigv4.New(func(o *v4.SignerOptions) {
	o.DisableDoublePathEscape = true
	o.AddPayloadHashHeader = true
})

// readHeaders are the headers of a viewer that a signed request keeps. Others could select another operation.
var readHeaders = []string{
	"Range", "If-Range", "If-Match", "If-None-Match", "If-Modified-Since", "If-Unmodified-Since",
	"Accept-Encoding", "Cache-Control", "Origin", "User-Agent", "Via",
	outcome.IDHeader, outcome.ParentHeader, outcome.StateHeader,
}

// Sign returns a signed request for the object that req reads, with the operator's extra headers. It has neither the
// query nor the Host of req, which could select another bucket. Any other request gets a *proxy.Refusal.
func (b *Bucket) Sign(req *http.Request, extra http.Header) (*http.Request, error) {
	if req.Method != http.MethodGet && req.Method != http.MethodHead {
		return nil, &proxy.Refusal{Reason: proxy.ReadOnly}
	}
	name := path.Clean(req.URL.Path)
	if strings.HasSuffix(req.URL.Path, "/") || !b.isObject(name) {
		return nil, &proxy.Refusal{Reason: proxy.NotFound}
	}
	out := &http.Request{
		Method: req.Method, Host: extra.Get("Host"), Header: http.Header{},
		URL: &url.URL{Scheme: req.URL.Scheme, Host: req.URL.Host, Path: name, RawPath: escape(name)},
	}
	for _, header := range readHeaders {
		if values := req.Header[header]; values != nil {
			out.Header[header] = values
		}
	}
	maps.Copy(out.Header, extra)
	err := signer.SignRequest(&sigv4.SignRequestInput{
		Request: out, Credentials: b.keys, Service: "s3", Region: b.region,
	})
	return out.WithContext(req.Context()), err
}

// isObject reports whether a clean path names an object. One with a single element names a bucket unless the host does,
// which a URL does not show. It must therefore have the extension of a known file type.
func (b *Bucket) isObject(name string) bool {
	mayBeBucket := name == "/" || path.Dir(name) == "/" && playlist.Of(name) == playlist.Unknown
	return strings.HasPrefix(name, b.prefix) && !mayBeBucket
}

var queryToPath = strings.NewReplacer("+", "%20", "%2F", "/")

// escape returns the form of a path that is signed, in which only unreserved characters and slashes are literal.
func escape(name string) string { return queryToPath.Replace(url.QueryEscape(name)) }

// Limits for reading the body of an error response.
const (
	maxErrorSize = 16 << 10
	errorTimeout = 3 * time.Second
)

// A SendFunc sends one request to a bucket.
type SendFunc func(*http.Request) (*http.Response, error)

// Do sends a signed request with send, and returns a *Rejection if the response is certainly one. It closes and removes
// the body of any error, in which S3 may quote the access key and the session token.
func (b *Bucket) Do(signed *http.Request, extra http.Header, send SendFunc) (*http.Response, error) {
	res, err := b.DoUnsigned(signed, send)
	if err != nil {
		return nil, err
	}
	if res.StatusCode < http.StatusMultipleChoices || res.StatusCode == http.StatusNotModified {
		b.rejection.Store(nil)
		b.errors.end(signed.URL.Path)
		return res, nil
	}
	code := takeErrorCode(res)
	if r := b.rejectionOf(res.StatusCode, code); r != nil {
		return nil, r
	}
	if !isRejection(res.StatusCode) {
		b.errors.end("")
		return res, nil
	}
	switch probe, isSuspect := b.errors.add(signed.URL.Path, res.StatusCode, code); {
	case !isSuspect:
	case probe == "" || b.rejects(probeRequest(signed, probe), extra, send):
		b.errors.confirm(cmp.Or(code, "status "+strconv.Itoa(res.StatusCode)))
	default:
		b.errors.end("")
	}
	return res, nil
}

// DoUnsigned is the part of Do that also applies to a CORS preflight. It removes the headers X-Amz-*, which have the
// object's metadata and the name of its KMS key. A 307 is a *Rejection, since a viewer could not sign for its target.
func (b *Bucket) DoUnsigned(req *http.Request, send SendFunc) (*http.Response, error) {
	res, err := send(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode == http.StatusTemporaryRedirect {
		res.Body.Close() // the response to HEAD has no code
		return nil, b.rejectionOf(res.StatusCode, "TemporaryRedirect")
	}
	if res.StatusCode == http.StatusForbidden && res.Header["X-Amz-Request-Id"] != nil {
		res.Header.Set("Content-Type", "application/xml") // the other sign of an object store; see search.OfHTTP
	}
	maps.DeleteFunc(res.Header, func(name string, _ []string) bool { return strings.HasPrefix(name, "X-Amz-") })
	return res, nil
}

// takeErrorCode removes the body of an error, and returns its code.
func takeErrorCode(res *http.Response) string {
	code := readErrorCode(res.Body)
	if code == "SlowDown" && res.StatusCode == http.StatusServiceUnavailable {
		res.Status = "503 Slow Down" // as Amazon S3 sends it, also for HEAD; the balancer reads it
	}
	res.Body, res.ContentLength, res.TransferEncoding = http.NoBody, 0, nil
	res.Header.Set("Content-Length", "0")
	res.Header.Del("Content-Encoding")
	return code
}

// isRejection reports whether an error status may be about the edge's keys or settings, and not about the object.
func isRejection(status int) bool {
	isRedirect := status == http.StatusMovedPermanently // to another region
	return isRedirect || status >= http.StatusBadRequest && status <= http.StatusForbidden
}

// probeRequest returns a HEAD request for path at the server of req.
func probeRequest(req *http.Request, path string) *http.Request {
	u := &url.URL{Scheme: req.URL.Scheme, Host: req.URL.Host, Path: path}
	return (&http.Request{Method: http.MethodHead, URL: u}).WithContext(req.Context())
}

// rejects reports whether the bucket responds to req with a rejection.
func (b *Bucket) rejects(req *http.Request, extra http.Header, send SendFunc) bool {
	signed, err := b.Sign(req, extra)
	if err != nil {
		return false
	}
	res, err := send(signed)
	if err != nil {
		return false
	}
	res.Body.Close() //nolint:errcheck // it is empty
	return isRejection(res.StatusCode)
}

// rejectionOf stores and returns the rejection that an error code proves, or returns nil.
func (b *Bucket) rejectionOf(status int, code string) *Rejection {
	if r := b.rejection.Load(); r != nil && code == "" && status == http.StatusForbidden {
		return r // the response to HEAD has no code
	}
	isViewersChoice := code == "NoSuchBucket" && b.prefix == "/"
	if remedies[code] == "" || isViewersChoice {
		return nil
	}
	r := b.rejection.Load()
	if r == nil || r.code != code {
		r = &Rejection{code, time.Now()}
		b.rejection.Store(r)
	}
	return r
}

func readErrorCode(body io.ReadCloser) string {
	defer body.Close() //nolint:errcheck // the body is only read
	defer time.AfterFunc(errorTimeout, func() { _ = body.Close() }).Stop()
	var document struct{ Code string }
	text, _ := io.ReadAll(io.LimitReader(body, maxErrorSize))
	_ = xml.Unmarshal(text, &document) // any other body has no code
	return document.Code
}

// Rejection returns the last rejection, or nil if the bucket has served an object since. b may be nil.
func (b *Bucket) Rejection() *Rejection {
	if b == nil {
		return nil
	}
	return cmp.Or(b.rejection.Load(), b.errors.current())
}
