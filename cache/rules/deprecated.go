package rules

import (
	"net/http"
	"time"
)

// Deprecated: Use [Evaluate].
func Judge(req *http.Request, status int, h http.Header, responseTime time.Time) Cacheability {
	return Evaluate(req, status, h, responseTime)
}

// Deprecated: Use [MustValidate].
const Spent = MustValidate

// Deprecated: Use [StaleWhileRevalidate].
const Lingering = StaleWhileRevalidate

// Deprecated: Use [HasNoTransform].
func Fixed(h http.Header) bool { return HasNoTransform(h) }

// Deprecated: Use [CanDecode].
func Legible(coding string) bool { return CanDecode(coding) }

// Deprecated: Use [IsIdentity].
func PlainCoding(coding string) bool { return IsIdentity(coding) }

// Deprecated: Use [Decode].
func Decoded(body []byte, coding string) (text []byte, ok bool) { return Decode(body, coding) }

// Deprecated: Use [WeakenETag].
func Weaken(h http.Header) { WeakenETag(h) }

// Deprecated: Use [AddVaryAcceptEncoding].
func VariesByCoding(h http.Header) { AddVaryAcceptEncoding(h) }

// Deprecated: Use [IfRangeMatches].
func RangeHolds(req, stored http.Header) bool { return IfRangeMatches(req, stored) }

// Deprecated: Use [ConditionalHeader].
func Validation(stored http.Header) http.Header { return ConditionalHeader(stored) }

// Deprecated: Use [SingleValue].
func Sole(h http.Header, name string) string { return SingleValue(h, name) }

// Deprecated: Use [HeaderDate].
func DateIn(h http.Header, name string) (date time.Time, ok bool) { return HeaderDate(h, name) }

// Deprecated: Use [IsPublic].
func Shares(h http.Header) bool { return IsPublic(h) }

// Deprecated: Use [IsHeuristicallyCacheable].
func Heuristic(status int) bool { return IsHeuristicallyCacheable(status) }

// Deprecated: Use [IsSimpleRangeWithin].
func PlainlyWithin(header string, size int64) bool { return IsSimpleRangeWithin(header, size) }

// Deprecated: Use [HeaderDiffers].
func Differ(a, b http.Header, name string) bool { return HeaderDiffers(a, b, name) }

// Deprecated: Use [NormalizeAcceptEncoding].
func Codings(req http.Header) string { return NormalizeAcceptEncoding(req) }

// Deprecated: Use [EvaluatePreconditions].
func Conditions(req, stored http.Header) preconditionResult {
	return EvaluatePreconditions(req, stored)
}

// Deprecated: Use [ByteRange].
type Span = ByteRange

// Deprecated: Use [Cacheability.CanServeOnError].
func (v *Cacheability) OnError(age time.Duration, gone bool) bool {
	return v.CanServeOnError(age, gone)
}

// Verdict is the former name of Cacheability.
//
// Deprecated: Use [Cacheability].
type Verdict = Cacheability

// Usability is the former name of ReusePolicy.
//
// Deprecated: Use [ReusePolicy].
type Usability = ReusePolicy

// Deprecated: Use [RequestDirectives].
type Directives = RequestDirectives

// Deprecated: Use [MultipartByteRanges].
type Multipart = MultipartByteRanges
