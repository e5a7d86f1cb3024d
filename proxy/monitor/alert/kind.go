package alert

// A Kind identifies a type of alert for programs. Unlike the message, it stays the same in later releases.
type Kind string

// The kinds, which docs/reference/monitoring.md explains.
const (
	ViewersFailing Kind = "viewers_failing"
	ViewersLimited Kind = "viewers_limited"
	ViewersBehind  Kind = "viewers_behind"

	StreamFailed     Kind = "stream_failed"
	StreamBehind     Kind = "stream_behind"
	MediaProblem     Kind = "media_problem"
	BackupOnAir      Kind = "backup_on_air"
	ConversionFailed Kind = "conversion_failed"
	PublisherRefused Kind = "publisher_refused"
	PushFailed       Kind = "push_failed"
	PushUnusable     Kind = "push_unusable"
	AssetsSkipped    Kind = "assets_skipped"

	OriginDown    Kind = "origin_down"
	OriginSlow    Kind = "origin_slow"
	OriginsDiffer Kind = "origins_differ"
	BucketRejects Kind = "bucket_rejects"
	AgentLost     Kind = "agent_lost"

	DiskSlow        Kind = "disk_slow"
	StorageFailed   Kind = "storage_failed"
	RecordingFailed Kind = "recording_failed"
	RecordingShort  Kind = "recording_short"
	ExportFailed    Kind = "export_failed"

	OriginUnused   Kind = "origin_unused"
	UntrustedProxy Kind = "untrusted_proxy"
	HookFormat     Kind = "hook_format"
	JWTAudience    Kind = "jwt_audience"
	NotShared      Kind = "not_shared"
	ReloadFailed   Kind = "reload_failed"
	SourceDisabled Kind = "source_disabled"
	StateUnsaved   Kind = "state_unsaved"

	Draining    Kind = "draining"
	Degraded    Kind = "degraded"
	EdgeLost    Kind = "edge_lost"
	EdgeCutOff  Kind = "edge_cut_off"
	EdgeDiffers Kind = "edge_differs"

	GossipBlocked Kind = "gossip_blocked"
	NameConflict  Kind = "name_conflict"
)
