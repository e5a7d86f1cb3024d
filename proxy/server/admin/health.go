package admin

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"weir/proxy"
	"weir/proxy/monitor/alert"
)

// A readinessState is the outcome of a readiness check, as shown to operators.
type readinessState string

const (
	stateOK       readinessState = "ok"
	stateDegraded readinessState = "degraded" // counts as ready
	stateFailed   readinessState = "failed"
	stateExcluded readinessState = "excluded" // not checked, at the client's request
)

// A readinessResult is the readiness of one part.
type readinessResult struct {
	Name   string
	State  readinessState
	Reason string // a single line; empty if ok
	err    error  // of the part
}

var (
	errNotResponding = errors.New("not responding")
	errDraining      = errors.New("draining")
)

func (a *Admin) checkPart(p NamedPart) readinessResult {
	if a.probes[p.Name].isStuck() { // Ready could block, too
		return readinessResult{p.Name, stateFailed, errNotResponding.Error(), errNotResponding}
	}
	err := p.Part.Ready()
	if err == nil {
		return readinessResult{p.Name, stateOK, "", nil}
	}
	// The error may quote a remote server, including line breaks.
	reason := strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, err.Error())
	if _, ok := errors.AsType[proxy.DegradedError](err); ok {
		return readinessResult{p.Name, stateDegraded, reason, err}
	}
	return readinessResult{p.Name, stateFailed, reason, err}
}

// line formats the readiness result as one line of /readyz?verbose. It includes the reason only if reveal is set.
func (c readinessResult) line(reveal bool) string {
	var s string
	switch c.State {
	case stateOK:
		s = "[+] " + c.Name + " ok"
	case stateDegraded:
		s = "[~] " + c.Name + " degraded"
	case stateExcluded:
		s = "[+] " + c.Name + " excluded"
	case stateFailed:
		s = "[-] " + c.Name
	}
	if reveal && c.Reason != "" {
		s += ": " + c.Reason
	}
	return s
}

// Ready returns nil if the node is ready for viewers, and otherwise joins the reasons. It is the rule of /readyz, for
// the health checks on other ports.
func (a *Admin) Ready() error {
	_, err := a.checks()
	return err
}

// startupDelay is how long a part may take to become ready without an alert, as while it joins the cluster.
const startupDelay = 20 * time.Second

// Alerts returns an alert for a drain, and then one for each part that is degraded, or is not ready after the start.
func (a *Admin) Alerts() (all []alert.Alert) {
	if a.isDraining() {
		all = append(all, alert.Alert{
			Kind: alert.Draining, Message: "draining, so load balancers send no new viewers", Cause: alert.Drain,
		})
	}
	checks, _ := a.checks()
	for _, c := range checks {
		isStarting := c.State == stateFailed && time.Since(a.started) < startupDelay
		if c.State != stateOK && !isStarting {
			all = append(all, alert.Alert{
				Kind: alert.Degraded, Subject: c.Name, Message: c.Name + ": " + c.Reason, Cause: alert.CauseOf(c.err),
			})
		}
	}
	return all
}

// checks returns the readiness of each part, and of the node as a whole. It skips the excluded parts.
func (a *Admin) checks(excluded ...string) (all []readinessResult, err error) {
	var failures []error
	if a.draining.Load() {
		failures = append(failures, errDraining)
	}
	for _, p := range a.conf.Parts {
		c := readinessResult{Name: p.Name, State: stateExcluded}
		if !slices.Contains(excluded, p.Name) {
			c = a.checkPart(p)
		}
		if slices.Contains(excluded, overloadCheck) && proxy.IsOverloadAlone(c.err) {
			c.State = stateDegraded
		}
		all = append(all, c)
		if c.State == stateFailed {
			failures = append(failures, &proxy.PartError{Part: p.Name, Err: c.err})
		}
	}
	return all, errors.Join(failures...)
}

// overloadCheck is the name that excludes overload. Excluding all of admission control would also hide a drain through
// the admin API, and missing JWT keys.
const overloadCheck = "overload"

// readyz reports whether the node accepts viewers, and with ?verbose the state of each part. Only authorized requests
// see the reasons, which may name origins.
//
// As in the Kubernetes API server, each ?exclude=NAME leaves one part out. An unknown name is only a warning, so that
// one probe fits nodes with different modes.
func (a *Admin) readyz(w http.ResponseWriter, r *http.Request) {
	excluded := r.URL.Query()["exclude"]
	all, err := a.checks(excluded...)
	code, body := http.StatusOK, "ok\n"
	if err != nil {
		code, body = http.StatusServiceUnavailable, "not ready\n"
	}
	if r.URL.Query().Has("verbose") {
		refused, _ := a.auth.authorize(r)
		body = a.verbose(all, refused == 0)
		if unknown := slices.DeleteFunc(excluded, a.hasCheck); len(unknown) > 0 {
			body += fmt.Sprintf("warning: no check to exclude is named %q\n", unknown)
		}
	}
	writeText(w, code, body)
}

func (a *Admin) hasCheck(name string) bool {
	return name == overloadCheck || slices.ContainsFunc(a.conf.Parts, func(p NamedPart) bool { return p.Name == name })
}

func (a *Admin) verbose(all []readinessResult, reveal bool) string {
	var b strings.Builder
	for _, c := range all {
		fmt.Fprintln(&b, c.line(reveal))
	}
	if a.draining.Load() {
		fmt.Fprintln(&b, "[-] draining")
	}
	return b.String()
}

func writeText(w http.ResponseWriter, code int, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	io.WriteString(w, body) //nolint:errcheck // the client has disconnected
}
