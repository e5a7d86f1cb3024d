package proxy

import (
	"context"
	"net/url"

	"weir/proxy/wire"
)

// Deprecated: Use [DialRequest].
type Want = DialRequest

// Deprecated: Use [DescribeResult].
type Found = DescribeResult

// Deprecated: Use [RTSPConn.TakeDescribeResult].
func (c *RTSPConn) Found() *DescribeResult { return c.TakeDescribeResult() }

// Deprecated: Use [RTSPConn.SetDescribeResult].
func (c *RTSPConn) Leave(f *DescribeResult) { c.SetDescribeResult(f) }

// Deprecated: Use [FastRequest].
type Plain = FastRequest

// Deprecated: Use [FastResponse].
type Hit = FastResponse

// Deprecated: Use [FastHandler].
type Hitter = FastHandler

// Deprecated: Use [AdmitFast].
func AdmitPlain(g Admitter, p *FastRequest, isLongLived bool) (Ticket, error) {
	return AdmitFast(g, p, isLongLived)
}

// Deprecated: Use [IsTrialAdmit].
func IsUntold(ctx context.Context) bool { return IsTrialAdmit(ctx) }

// As returns the first Upstream in u's chain of wrappers that implements T.
//
// Deprecated: Use Env.Neighbors or [OriginsOf]. The compiler cannot detect a T that nothing implements.
func As[T any](u Upstream) (found T, ok bool) { return find[T](u) }

// Deprecated: Use Env.Neighbors or [OriginsOf].
func Face[T any](u Upstream) (found T, ok bool) { return find[T](u) }

// Deprecated: Use [ConsumedCredentials].
type Taken = ConsumedCredentials

// Deprecated: Use [Stopper].
type Served = Stopper

// Deprecated: Use [WithStopper].
func WithServed(ctx context.Context, s Stopper) context.Context { return WithStopper(ctx, s) }

// Deprecated: Use [StopperFrom].
func ServedFrom(ctx context.Context) Stopper { return StopperFrom(ctx) }

// Deprecated: Use [PathAuthorizer].
type Chooser = PathAuthorizer

// Deprecated: Use [LabelLimiter].
type Names = LabelLimiter

// Deprecated: Use [LabelLimiter.Label].
func (l *LabelLimiter) Of(name string) string { return l.Label(name) }

// Deprecated: Use [MaxLabelValues].
const MaxNames = MaxLabelValues

// Deprecated: Use [OverflowLabel].
const OtherNames = OverflowLabel

// Deprecated: Use [JoinReadiness].
func Worst(errs ...error) error { return JoinReadiness(errs...) }

// Deprecated: Use [UpgradeReleaser].
type Yielder = UpgradeReleaser

// Deprecated: Use [AdminProvider].
type Adminer = AdminProvider

// Deprecated: Use [PeerRequester].
type Edges = PeerRequester

// Deprecated: Use [UpstreamWrapper].
type Wrapper = UpstreamWrapper

// Deprecated: Use [ModeBuilder].
type Build = ModeBuilder

// Deprecated: Use [ModeRegistrar].
type Register = ModeRegistrar

// Deprecated: Use [QueryFilter].
type Parameters = QueryFilter

// Deprecated: Use [ParseQueryFilter].
func ParseParameters(list, defaults string) (p QueryFilter) { return ParseQueryFilter(list, defaults) }

// Deprecated: Use [OriginalPath].
func WrittenPath(u *url.URL) string { return OriginalPath(u) }

// Deprecated: Use [PathHeader].
const WrittenField = PathHeader

// Deprecated: Use [WithSharedKey].
func Shared(ctx context.Context, key string) context.Context { return WithSharedKey(ctx, key) }

// Deprecated: Use [Viewer.ForRequest].
func (v Viewer) Asking(req *wire.Request) (*Viewer, error) { return v.ForRequest(req) }

// Deprecated: Use [Reason.Description].
func (r Reason) Means() string { return r.Description() }

// Deprecated: Use [MulticastPause].
const ForAll = MulticastPause

// Deprecated: Use [AuthUnavailable].
const NoVerdict = AuthUnavailable

// Deprecated: Use [PeerChain].
const SecondHand = PeerChain

// Deprecated: Use [NeedsSplitter].
const OnlySplit = NeedsSplitter

// LabelValues is the former name of LabelLimiter.
//
// Deprecated: Use [LabelLimiter].
type LabelValues = LabelLimiter

// Pinger is the former name of LivenessChecker.
//
// Deprecated: Use [LivenessChecker].
type Pinger = LivenessChecker

// Degraded is the former name of DegradedError.
//
// Deprecated: Use [DegradedError].
type Degraded = DegradedError
