package s3

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/proxy/format/playlist"
)

// A Rejection is an error of a bucket that only the operator can resolve.
type Rejection struct {
	code  string
	Since time.Time
}

// Error names the error code and its remedy.
func (r *Rejection) Error() string {
	remedy := cmp.Or(remedies[r.code], "the keys, their permission to read objects, and the region")
	return fmt.Sprintf("the bucket rejects signed requests with %.64s; check %s", r.code, remedy)
}

// remedies has what to check, by S3's error code. AccessDenied is absent, because it may mean a missing object.
var remedies = map[string]string{
	"InvalidAccessKeyId":           "the access key",
	"SignatureDoesNotMatch":        "the secret key",
	"ExpiredToken":                 "AWS_SESSION_TOKEN",
	"InvalidToken":                 "AWS_SESSION_TOKEN",
	"RequestTimeTooSkewed":         "the clock of the edge",
	"AuthorizationHeaderMalformed": "the region",
	"NoSuchBucket":                 "the name of the bucket",
	"TemporaryRedirect":            "the region in the host name",
	"PermanentRedirect":            "the region in the host name",
}

const (
	// minErrors is how many errors in a row suggest that a bucket rejects everything.
	minErrors = 3
	// minNames is how many objects they must be for if they may mean "not found". Players that wait for an event
	// request only its manifests.
	minNames = 10
	// errorTTL is how long a run of errors lasts without another, and how long a served object counts as recent.
	errorTTL      = time.Minute
	probeInterval = 10 * time.Second
)

// An errorRun notices a bucket that rejects everything with a code that is not in remedies. Object stores differ in
// their codes, and one that may not be listed denies access to each missing object. A run of errors therefore counts
// only if the bucket no longer serves the object that it served last.
type errorRun struct {
	mu        sync.Mutex
	served    string // the path of that object
	servedAt  time.Time
	probedAt  time.Time
	scannedAt time.Time // the last error for a name that no player requests

	errors      int
	names       []string // up to minNames
	began, last time.Time
	rejection   *Rejection
}

// end records a response that shows that the bucket accepts the keys. served may be empty.
func (r *errorRun) end(served string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.errors, r.names, r.rejection = 0, nil, nil
	if served != "" {
		r.served, r.servedAt = strings.Clone(served), time.Now()
	}
}

// add records an error for the object at path. If the run is now suspect, the caller requests the object probe, unless
// that is empty, and then calls end or confirm.
func (r *errorRun) add(path string, status int, code string) (probe string, isSuspect bool) {
	kind := playlist.Of(path)
	isMedia := kind.IsManifest() || kind.IsStreamResource() || playlist.IsMediaFile(path)
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !isMedia {
		if kind != playlist.Asset { // browsers request icons and posters
			r.scannedAt = now
		}
		return "", false
	}
	if r.errors == 0 || now.Sub(r.last) > errorTTL {
		r.errors, r.names, r.rejection, r.began = 0, nil, nil, now
	}
	r.errors, r.last = r.errors+1, now
	if len(r.names) < minNames && !slices.Contains(r.names, path) {
		r.names = append(r.names, strings.Clone(path))
	}
	mayBeMissing := status == http.StatusForbidden && (code == "AccessDenied" || code == "")
	switch {
	case r.errors < minErrors, now.Sub(r.probedAt) < probeInterval:
		return "", false
	case mayBeMissing && len(r.names) < minNames && r.began.Sub(r.servedAt) > errorTTL:
		return "", false
	case mayBeMissing && r.served == "" && now.Sub(r.scannedAt) < probeInterval: // no probe can clear a scan
		return "", false
	}
	r.probedAt = now
	return r.served, true
}

func (r *errorRun) confirm(code string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.errors > 0 {
		r.rejection = &Rejection{code, r.began}
	}
}

func (r *errorRun) current() *Rejection {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.last) > errorTTL {
		return nil
	}
	return r.rejection
}
