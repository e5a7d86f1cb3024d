package rules

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// hasMember reports whether a comma-separated list without quoted strings contains name.
func hasMember(list, name string) bool {
	for member := range strings.SplitSeq(list, ",") {
		if strings.EqualFold(strings.Trim(member, " \t"), name) {
			return true
		}
	}
	return false
}

// For any response headers, Evaluate does not panic, returns no negative lifetime, and honors private, no-store and
// no-cache.
func FuzzJudge(f *testing.F) {
	for _, cc := range []string{
		"max-age=9, no-store", "private", `no-cache="a", private="b"`, "no-cache=a,no-store",
		"public;no-store", "=", `"`,
		`a="\`, "s-maxage=99999999999, stale-while-revalidate=5", "must-understand, no-store",
	} {
		f.Add(cc, "", "", "", "", uint16(200))
	}
	f.Add("", "max-age=9, no-store", dateAt(time.Hour), "7, 8", dateAt(0), uint16(206))
	f.Add("max-age=5", "max-age=(1 2);a, b=:AAAA:", "0", "-1", "x", uint16(599))
	f.Fuzz(func(t *testing.T, cc, cdn, expires, age, date string, status uint16) {
		h := http.Header{
			"Cache-Control": {cc}, "Age": {age}, "Date": {date}, "Last-Modified": {date}, "Vary": {expires},
		}
		if expires != "" {
			h["Expires"] = []string{expires}
		}
		if cdn != "" {
			h["Cdn-Cache-Control"] = []string{cdn}
		}
		req := &http.Request{Header: http.Header{"Cache-Control": {cdn}}}
		v := Evaluate(req, int(status), h, testTime)
		checkVerdict(t, v, DirectivesOf(req.Header))
		if a := InitialAge(h, testTime, testTime); a < 0 || a > forever {
			t.Fatalf("initialAge %v", a)
		}

		delete(h, "Cdn-Cache-Control")
		v = Evaluate(&http.Request{}, int(status), h, testTime)
		checkVerdict(t, v, DirectivesOf(nil))
		if strings.Contains(cc, `"`) {
			return
		}
		if v.Store && hasMember(cc, "private") {
			t.Fatalf("private is stored: %q", cc)
		}
		if v.Store && hasMember(cc, "no-store") && !hasMember(cc, "must-understand") {
			t.Fatalf("no-store is stored: %q", cc)
		}
		if v.Usability(0, DirectivesOf(nil)) != MustValidate && hasMember(cc, "no-cache") {
			t.Fatalf("no-cache is used: %q", cc)
		}
	})
}

func checkVerdict(t *testing.T, v Cacheability, d RequestDirectives) {
	t.Helper()
	if v.Fresh < 0 || v.Fresh > forever || v.SWR < -1 || v.SWR > forever || v.SIE < -1 || v.SIE > forever {
		t.Fatalf("durations out of bounds: %+v", v)
	}
	if v.Store == (v.Why != "") {
		t.Fatalf("store %v, why %q", v.Store, v.Why)
	}
	for _, age := range []time.Duration{0, v.Fresh, forever} {
		stale := age >= v.Fresh
		if v.Usability(age, d) != MustValidate && (v.NoCache || stale && v.Must) {
			t.Fatalf("used at %v: %+v", age, v)
		}
		if v.CanServeOnError(age, true) && (v.NoCache || stale && v.Must) {
			t.Fatalf("used on an error at %v: %+v", age, v)
		}
	}
}

// A parsed date formats back to its input, and a nonzero Age consists of digits.
func FuzzDate(f *testing.F) {
	for _, s := range []string{
		"Sun, 22 Nov 2026 12:00:09 GMT", "Sunday, 22-Nov-26 12:00:09 GMT", "Sun Nov  1 12:00:09 2026", "0", "7, 9",
		"Sun, 22 Nov 2026 12:00:09.5 GMT", "99999999999999999999", " 12\t,", "sun, 22 nov 2026 12:00:09 gmt",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if date, ok := parseHTTPDate(s); ok {
			found := false
			for _, layout := range []string{http.TimeFormat, "Monday, 02-Jan-06 15:04:05 GMT", time.ANSIC} {
				found = found || strings.EqualFold(date.Format(layout), s)
			}
			if !found || date.Nanosecond() != 0 {
				t.Fatalf("parseHTTPDate(%q) = %v", s, date)
			}
		}
		age := parseAge(http.Header{"Age": {s}})
		if age < 0 || age > forever || age%time.Second != 0 {
			t.Fatalf("parseAge(%q) = %v", s, age)
		}
		first, _, _ := strings.Cut(s, ",")
		if age > 0 && strings.Trim(first, "0123456789 \t") != "" {
			t.Fatalf("parseAge(%q) = %v", s, age)
		}
		h := http.Header{"Expires": {s}}
		if ttl := expiresLifetime(h, testTime); ttl < 0 || ttl > forever {
			t.Fatalf("expires(%q) = %v", s, ttl)
		}
	})
}

// Evaluating preconditions terminates without a panic, every tag matches itself, and If-Range never matches a weak
// ETag.
func FuzzConditions(f *testing.F) {
	f.Add(`"a", W/"b"`, `"a"`, dateAt(0))
	f.Add(`W/`, `W/"`, "x")
	f.Add(`*`, ``, dateAt(-time.Hour))
	f.Add(`"a""b",,c`, `c`, "")
	f.Fuzz(func(t *testing.T, list, etag, date string) {
		stored := http.Header{"Etag": {etag}, "Last-Modified": {date}, "Date": {date}}
		for _, name := range []string{"If-Match", "If-None-Match"} {
			EvaluatePreconditions(http.Header{name: {list}}, stored)
			EvaluatePreconditions(http.Header{name: {list}, "If-Modified-Since": {date},
				"If-Unmodified-Since": {date}}, stored)
		}
		for tag, rest := nextTag(list); tag != ""; tag, rest = nextTag(rest) {
			if !weakMatch(tag, tag) {
				t.Fatalf("%q does not match itself", tag)
			}
		}
		if IfRangeMatches(http.Header{"If-Range": {list}}, stored) && strings.HasPrefix(etag, "W/") {
			if _, ok := parseHTTPDate(strings.Trim(list, " \t")); !ok {
				t.Fatalf("If-Range %q holds for %q", list, etag)
			}
		}
		if v := StrongValidator(stored); v != "" && v != etag && v != date {
			t.Fatalf("strongValidator %q of %q, %q", v, etag, date)
		}
		NormalizeAcceptEncoding(http.Header{"Accept-Encoding": {list}})
		names, _ := VaryOf(http.Header{"Vary": {list}})
		VariantOf(names, http.Header{"Accept-Encoding": {list}, "Accept-Language": {etag}})
		Invalidated(&http.Request{Method: "POST", URL: &url.URL{Path: "/a"}, Host: etag}, 200,
			http.Header{"Location": {list}})
	})
}
