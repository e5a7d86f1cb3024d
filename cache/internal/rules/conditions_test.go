package rules

import (
	"net/http"
	"reflect"
	"testing"
	"time"
)

// storedHeader returns the headers of a stored response that was modified an hour before its Date.
func storedHeader(etag string) http.Header {
	h := headerOf("Last-Modified: "+dateAt(-time.Hour), "Date: "+dateAt(0))
	if etag != "" {
		h.Set("Etag", etag)
	}
	return h
}

func TestRFC9110Section13_1_1(t *testing.T) { // If-Match
	f := func(etag string, want preconditionResult, values ...string) {
		t.Helper()
		if got := EvaluatePreconditions(http.Header{"If-Match": values}, storedHeader(etag)); got != want {
			t.Errorf("If-Match %q of %s: %v, want %v", values, etag, got, want)
		}
	}
	f(`"a"`, proceed, `"a"`)
	f(`"a"`, proceed, "*")
	f("", proceed, "*")
	f(`"a"`, proceed, `"b", "a"`)
	f(`"a"`, proceed, `"b"`, `"a"`)
	f(`"a"`, PreconditionFailed, `"b"`)
	f(`"a"`, PreconditionFailed, `W/"a"`)
	f(`W/"a"`, PreconditionFailed, `W/"a"`)
	f(`W/"a"`, PreconditionFailed, `"a"`)
	f("", PreconditionFailed, `"a"`)
	f("", PreconditionFailed, "")
	f("a", PreconditionFailed, "a")
}

func TestRFC9110Section13_1_2(t *testing.T) { // If-None-Match
	f := func(etag string, want preconditionResult, values ...string) {
		t.Helper()
		if got := EvaluatePreconditions(http.Header{"If-None-Match": values}, storedHeader(etag)); got != want {
			t.Errorf("If-None-Match %q of %s: %v, want %v", values, etag, got, want)
		}
	}
	for _, etag := range []string{`"a"`, `W/"a"`} {
		f(etag, NotModified, `"a"`)
		f(etag, NotModified, `W/"a"`)
		f(etag, NotModified, `"b",W/"a"`)
		f(etag, NotModified, `"b", "c"`, ` , "a" `)
		f(etag, NotModified, `"b""a"`)
		f(etag, NotModified, ` * `)
		f(etag, proceed, `"b"`)
		f(etag, proceed, `"A"`)
		f(etag, proceed, `w/"a"`)
		f(etag, proceed, `W"a"`)
		f(etag, proceed, `W\"a"`)
		f(etag, proceed, `a`)
		f(etag, proceed, `"a`)
		f(etag, proceed, `"b, a"`)
		f(etag, proceed, "")
		f(etag, proceed, `"b", *`)
	}
	f(`"a,b"`, NotModified, `"x", "a,b"`)
	f("\"\xe9\"", NotModified, "\"\xe9\"")
	f(`""`, NotModified, `""`)
	f("", NotModified, "*")
	f("", proceed, `"a"`)
	f("", proceed, "")
	f("a", NotModified, `"b", a`) // the origin omitted the quotes, and the client echoes that
}

func TestRFC9110Section13_1_3(t *testing.T) { // If-Modified-Since
	f := func(stored http.Header, want preconditionResult, values ...string) {
		t.Helper()
		if got := EvaluatePreconditions(http.Header{"If-Modified-Since": values}, stored); got != want {
			t.Errorf("If-Modified-Since %q of %v: %v, want %v", values, stored, got, want)
		}
	}
	h := storedHeader(`"a"`)
	f(h, NotModified, dateAt(-time.Hour))
	f(h, NotModified, dateAt(0))
	f(h, NotModified, "Sunday, 22-Nov-26 11:00:00 GMT")
	f(h, NotModified, "Sun Nov 22 11:00:00 2026")
	f(h, proceed, dateAt(-time.Hour-time.Second))
	f(h, proceed, "tomorrow")
	f(h, proceed, "Sun, 22 Nov 2027 11:00:00 GMT") // wrong weekday
	f(h, proceed, dateAt(0), dateAt(0))
	sent := headerOf("Date: " + dateAt(0)) // RFC 9111 §4.3.2
	f(sent, NotModified, dateAt(0))
	f(sent, proceed, dateAt(-time.Second))
	f(headerOf("Last-Modified: x", "Date: "+dateAt(0)), proceed, dateAt(0))
	f(headerOf(), proceed, dateAt(0))
}

func TestRFC9110Section13_1_4(t *testing.T) { // If-Unmodified-Since
	f := func(want preconditionResult, values ...string) {
		t.Helper()
		if got := EvaluatePreconditions(http.Header{"If-Unmodified-Since": values}, storedHeader("")); got != want {
			t.Errorf("If-Unmodified-Since %q: %v, want %v", values, got, want)
		}
	}
	f(proceed, dateAt(-time.Hour))
	f(PreconditionFailed, dateAt(-time.Hour-time.Second))
	f(proceed, "x")
	f(proceed, dateAt(-9*time.Hour), dateAt(0))
	if got := EvaluatePreconditions(headerOf("If-Unmodified-Since: "+dateAt(-9*time.Hour)),
		headerOf()); got != proceed {
		t.Errorf("without Last-Modified: %v, want to proceed", got)
	}
}

func TestRFC9110Section13_2_2(t *testing.T) {
	f := func(want preconditionResult, lines ...string) {
		t.Helper()
		if got := EvaluatePreconditions(headerOf(lines...), storedHeader(`"a"`)); got != want {
			t.Errorf("%q: %v, want %v", lines, got, want)
		}
	}
	since, before := "If-Modified-Since: "+dateAt(0), "If-Unmodified-Since: "+dateAt(-9*time.Hour)
	f(proceed)
	f(proceed, `If-Match: "a"`, before)
	f(NotModified, `If-Match: "a"`, `If-None-Match: "a"`)
	f(PreconditionFailed, `If-Match: "b"`, `If-None-Match: "a"`)
	f(PreconditionFailed, before, `If-None-Match: "a"`)
	f(proceed, `If-None-Match: "b"`, since)
	f(NotModified, `If-None-Match: "a"`, "If-Modified-Since: "+dateAt(-9*time.Hour))
	f(NotModified, `If-Match: "a"`, since)
}

func TestRFC9110Section13_1_5(t *testing.T) { // If-Range
	f := func(stored http.Header, want bool, values ...string) {
		t.Helper()
		if got := IfRangeMatches(http.Header{"If-Range": values}, stored); got != want {
			t.Errorf("If-Range %q of %v: %v, want %v", values, stored, got, want)
		}
	}
	f(storedHeader(`"a"`), true)
	f(storedHeader(`"a"`), true, `"a"`)
	f(storedHeader(`"a"`), true, ` "a" `)
	f(storedHeader(`"a"`), false, `"b"`)
	f(storedHeader(`"a"`), false, `"b", "a"`)
	f(storedHeader(`"a"`), false, `W/"a"`)
	f(storedHeader(`W/"a"`), false, `W/"a"`)
	f(storedHeader(`W/"a"`), false, `"a"`)
	f(storedHeader(""), false, `"a"`)
	f(storedHeader(""), false, "")
	f(storedHeader(`"a"`), false, "a")
	f(storedHeader(`"a"`), false, `"a"`, `"a"`)
	f(storedHeader(""), true, dateAt(-time.Hour))
	f(storedHeader(""), false, dateAt(0)) // the date must match exactly
	f(storedHeader(""), false, dateAt(-2*time.Hour))
	young := headerOf("Last-Modified: "+dateAt(0), "Date: "+dateAt(0)) // RFC 9110 §8.8.2.2
	f(young, false, dateAt(0))
	f(headerOf("Last-Modified: "+dateAt(0), "Date: "+dateAt(time.Second)), true, dateAt(0))
	f(headerOf("Last-Modified: "+dateAt(0)), false, dateAt(0))
}

func TestRFC9110Section8_8(t *testing.T) {
	f := func(want string, stored http.Header) {
		t.Helper()
		if got := StrongValidator(stored); got != want {
			t.Errorf("strongValidator(%v) = %q, want %q", stored, got, want)
		}
	}
	f(`"a"`, storedHeader(`"a"`))
	f(`""`, storedHeader(`""`))
	f(dateAt(-time.Hour), storedHeader(""))
	f("", storedHeader(`W/"a"`))
	f(dateAt(-time.Hour), storedHeader("a"))
	f("", storedHeader("W/a"))
	f("", storedHeader(`"a"b"`))
	f("", storedHeader(`"`))
	f("", headerOf(`Etag: "a"`, `Etag: "b"`))
	f("", headerOf("Last-Modified: "+dateAt(0), "Date: "+dateAt(0)))
	f("", headerOf("Last-Modified: "+dateAt(0)))
	f("", headerOf())
}

func TestRFC9111Section4_3_1(t *testing.T) {
	f := func(want http.Header, lines ...string) {
		t.Helper()
		if got := ConditionalHeader(headerOf(lines...)); !reflect.DeepEqual(got, want) {
			t.Errorf("ConditionalHeader(%q) = %v, want %v", lines, got, want)
		}
	}
	date := dateAt(-time.Hour)
	f(nil)
	f(nil, "Last-Modified: x", "Date: "+date)
	f(headerOf(`If-None-Match: W/"a"`), `Etag: W/"a"`)
	f(headerOf("If-Modified-Since: "+date), "Last-Modified: "+date)
	f(headerOf(`If-None-Match: "a"`, "If-Modified-Since: "+date), `Etag: "a"`, "Last-Modified: "+date)
}
