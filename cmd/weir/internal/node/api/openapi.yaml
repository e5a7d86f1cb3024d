openapi: 3.0.3
info:
  title: Weir admin API
  version: "1"
  description: |
    Manages one edge. In a cluster, sources, bans, viewers and purges cover all edges, whichever gets the request. Any
    other change applies only to the edge that receives it.

    Errors are problem details (RFC 9457). Later releases may add fields, operations and event types.

    Changes survive a restart, unless `-source-file` is set to "". To add a camera, `PUT /sources/{path}` with
    its `url` and `"always": true`, then poll that source or read `/events` until `state` is `live` or `failed`. `PATCH`
    corrects single fields, such as `password`. Without `always`, a working source stays `idle` until it has a viewer.
servers:
  - url: /api/v1
security:
  - bearer: []
  - basic: []
  - {}
paths:
  /openapi.json:
    get:
      operationId: getOpenAPI
      summary: This document
      responses:
        "200": {description: The document, content: {application/json: {schema: {type: object}}}}
        default: &problem {$ref: "#/components/responses/Problem"}
  /node:
    get:
      operationId: getNode
      summary: The edge's health and load
      responses: &node
        "200":
          description: The edge
          content: {application/json: {schema: {$ref: "#/components/schemas/Node"}}}
        default: *problem
    patch:
      operationId: patchNode
      summary: Drain the edge, or set its log level
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                draining: {type: boolean, description: "Makes /readyz fail. Viewers are still accepted."}
                log_level: {type: string, enum: [debug, info, warn, error]}
      responses: *node
  /node/history:
    get:
      operationId: getHistory
      summary: The edge's load in the last hour, every 5 s, oldest first
      parameters:
        - {name: after, in: query, schema: {type: string, format: date-time}, description: Only later samples.}
      responses:
        "200":
          description: The samples
          content:
            application/json:
              schema:
                type: object
                required: [samples]
                properties: {samples: {type: array, items: &sample {$ref: "#/components/schemas/Sample"}}}
        default: *problem
  /streams:
    get:
      operationId: listStreams
      summary: All configured live streams, and all others that are being pulled, by path
      parameters:
        - &search {name: q, in: query, schema: {type: string}, description: "Text in the path, name or group, in any case."}
        - &state {name: state, in: query, schema: {$ref: "#/components/schemas/State"}}
        - name: sort
          in: query
          schema: {type: string, example: -viewers}
          description: >-
            path (with numbers in numeric order), state (failed first), codecs, resolution, frame_rate,
            in_bits_per_second, out_bits_per_second, viewers, uptime_s, reconnects, lag_s, loss_ratio, lost_packets or
            last_error_at. A leading minus reverses the order.
        - &limit {$ref: "#/components/parameters/limit"}
        - &cursor {$ref: "#/components/parameters/cursor"}
      responses:
        "200":
          description: A page of streams
          content:
            application/json:
              schema:
                allOf:
                  - &page {$ref: "#/components/schemas/Page"}
                  - properties: {items: {type: array, items: {$ref: "#/components/schemas/Stream"}}}
        default: *problem
  /streams/{path}:
    parameters: &streamKey
      - &path {$ref: "#/components/parameters/path"}
      - {name: query, in: query, schema: {type: string}, description: "The stream's `query`, if it has one."}
    get:
      operationId: getStream
      summary: One stream
      parameters:
        - {name: allow_missing, in: query, schema: {type: boolean}, description: Describes an unknown path as idle.}
      responses:
        "200":
          description: The stream
          content: {application/json: {schema: {$ref: "#/components/schemas/Stream"}}}
        default: *problem
  /snapshots/{path}:
    parameters: *streamKey
    get:
      operationId: getSnapshot
      summary: The latest keyframe of a running stream
      description: Starts no pull. The status is 404 if the stream is not running, or has no usable video.
      responses:
        "200":
          description: A JPEG for Motion JPEG, and otherwise an MP4 file with one frame
          content:
            video/mp4: &binary {schema: {type: string, format: binary}}
            image/jpeg: *binary
        default: *problem
  /previews/{path}:
    parameters: [*path]
    get:
      operationId: getPreview
      summary: Play a stream
      description: >-
        Starts the pull if necessary. The client counts as a viewer, but needs no viewer's credentials. For a cached or
        relayed stream, the path names one of its files, such as its `preview`, and the response is that file.
      responses:
        "200": {description: An endless fragmented MP4, content: {video/mp4: *binary, audio/mp4: *binary}}
        default: *problem
  /alerts:
    get:
      operationId: listAlerts
      summary: What is wrong now with the edge, its origins and its streams, in that order
      parameters: [*limit, *cursor]
      responses:
        "200":
          description: A page of alerts
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Alert"}}}]
        default: *problem
  /sources:
    get:
      operationId: listSources
      summary: All sources, by path
      parameters: [*search, *state, *limit, *cursor]
      responses:
        "200":
          description: A page of sources
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Source"}}}]
        default: *problem
  /sources/{path}:
    parameters: [*path]
    get:
      operationId: getSource
      summary: One source
      responses:
        "200": &source
          description: The source
          content: {application/json: {schema: {$ref: "#/components/schemas/Source"}}}
        default: *problem
    put:
      operationId: putSource
      summary: Add or replace a source
      description: >-
        The source is stored on all edges of the cluster, or else in -source-file or in memory. A running pull changes
        over within seconds. The status is 400 if the source is invalid, and 409 if the configuration or a channel list
        defines it, or if the storage is full.
      parameters: &sourceScope
        - name: scope
          in: query
          schema: {type: string, enum: [cluster, node], default: cluster}
          description: With `node`, a source that the cluster does not have is stored only at this edge.
      requestBody:
        required: true
        content:
          application/json:
            schema: {allOf: [{$ref: "#/components/schemas/SourceInput"}, {required: [url]}]}
            example: {url: "rtsp://10.0.0.9/stream1", username: admin, password: secret, always: true}
      responses: {"200": *source, "201": *source, default: *problem}
    patch:
      operationId: patchSource
      summary: Change some fields of a source
      description: >-
        Fields that the body lacks keep their value. A new `url` also replaces the credentials, unless
        `keep_credentials` is set, and on another server the `headers`.
      parameters: *sourceScope
      requestBody: &sourcePatch
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/SourceInput"}}}
      responses: {"200": *source, default: *problem}
    delete:
      operationId: deleteSource
      summary: Remove a source
      description: Current viewers stay, and no new ones join.
      parameters: *sourceScope
      responses: &done {"204": {description: Done}, default: *problem}
  /source-tests:
    post:
      operationId: testSource
      summary: Try a source without saving it
      description: >-
        Pulls the source for at most 15 s, over a connection of its own. The status is 200 even if the source fails, and
        429 if four tests are running.
      parameters:
        - name: path
          in: query
          schema: {type: string}
          description: An existing source. It supplies the fields that the body lacks; otherwise `url` is required.
      requestBody: *sourcePatch
      responses:
        "200":
          description: The result, with the state `live` or `failed`
          content: {application/json: {schema: {$ref: "#/components/schemas/SourceTest"}}}
        default: *problem
  /channel-lists:
    get:
      operationId: listChannelLists
      summary: The M3U channel lists of -m3u, by path
      description: Their channels are sources. POST /config/reload loads every list again.
      parameters: [*limit, *cursor]
      responses:
        "200":
          description: A page of channel lists
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/ChannelList"}}}]
        default: *problem
  /vod:
    get:
      operationId: listVOD
      summary: The folders and assets of -vod, by path
      parameters: [*limit, *cursor]
      responses:
        "200":
          description: A page of them
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/VODMount"}}}]
        default: *problem
  /vod/{path}:
    parameters: [*path]
    get:
      operationId: getVODAsset
      summary: The tracks and subtitle files of a VOD asset
      responses:
        "200":
          description: Those of its first variant
          content: {application/json: {schema: {$ref: "#/components/schemas/VODAsset"}}}
        default: *problem
  /viewers:
    get:
      operationId: listViewers
      summary: The viewers, newest first
      parameters:
        - {name: path, in: query, schema: {type: string}, description: "A stream, or a folder of streams."}
        - {name: address, in: query, schema: {type: string}, description: An IP address or prefix.}
        - {name: user, in: query, schema: {type: string}}
        - {name: path_contains, in: query, schema: {type: string}, description: "A part of the path, in any case."}
        - {name: user_contains, in: query, schema: {type: string}, description: "A part of the user, in any case."}
        - name: publishers
          in: query
          schema: {type: boolean, default: true}
          description: Whether to include publishers, which can be kicked like viewers.
        - &scope
          name: scope
          in: query
          schema: {type: string, enum: [cluster, node], default: cluster}
          description: With `node`, only the edge that gets the request.
        - *limit
        - *cursor
      responses:
        "200":
          description: A page of viewers
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Viewer"}}}]
        default: *problem
  /viewers/{id}:
    delete:
      operationId: disconnectViewer
      summary: Disconnect a viewer, and block it from that stream on all edges for a while
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}}
        - {name: for, in: query, schema: {type: string, default: 1m}, description: "A duration, such as 90s."}
        - *scope
      responses: *done
  /bans:
    get:
      operationId: listBans
      summary: The banned addresses
      parameters:
        - &overlaps {name: address, in: query, schema: {type: string}, description: Only those that overlap it.}
        - *scope
        - *limit
        - *cursor
      responses:
        "200":
          description: A page of the newest 10,000 bans
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Ban"}}}]
        default: *problem
  /bans/{address}:
    parameters:
      - name: address
        in: path
        required: true
        schema: {type: string}
        description: An IP address or prefix. An IPv6 address stands for its /64.
      - *scope
    put:
      operationId: ban
      summary: Ban an address, and disconnect its viewers
      parameters:
        - {name: for, in: query, schema: {type: string, default: 24h}, description: "A duration, such as 90s."}
      responses: *done
    delete:
      operationId: unban
      summary: Lift a ban
      responses: *done
  /blocks:
    get:
      operationId: listBlocks
      summary: The disconnected viewers that may not return to their stream yet
      parameters: [*overlaps, *scope, *limit, *cursor]
      responses:
        "200":
          description: A page of blocks
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Block"}}}]
        default: *problem
  /blocks/{addr}:
    delete:
      operationId: unblock
      summary: End the blocks of an address on all edges
      description: The status is 502 if an edge has not confirmed it. The others have then ended the blocks.
      parameters:
        - {name: addr, in: path, required: true, schema: {type: string}, description: An IP address or prefix.}
      responses: *done
  /tokens:
    get:
      operationId: listTokens
      summary: The publishing keys, the signed links with a user, and the revoked tokens, until they expire
      parameters:
        - {name: path, in: query, schema: {type: string}, description: Only those that cover this stream.}
        - *limit
        - *cursor
      responses:
        "200":
          description: A page of records, without the tokens themselves
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Token"}}}]
        default: *problem
    post:
      operationId: createToken
      summary: Sign a link or a publishing key
      description: The status is 409 without `-admission.keys`, or if 5,000 tokens are listed.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [path, for]
              properties:
                path: {type: string, description: A stream or a folder.}
                for: {type: string, description: "How long it is valid, such as 24h."}
                user: {type: string, description: The name that its viewers or its publisher are listed with.}
                publish: {type: boolean, description: It allows publishing instead of viewing.}
                live_only: {type: boolean, description: "It allows the live stream, but not time-shift."}
      responses:
        "201":
          description: The token, which no other response contains
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Token"
                  - required: [token, urls]
                    properties:
                      token: {type: string}
                      urls:
                        type: object
                        description: >-
                          As for a stream; for publishing, `rtsp`, `rtmp`, `srt`, `whip` and `browser`. It is empty for
                          a folder of an HTTP origin whose manifest this edge has not served yet.
                        additionalProperties: {type: string}
        default: *problem
  /tokens/{id}:
    delete:
      operationId: revokeToken
      summary: Revoke a token for good at all edges, and disconnect its holders
      parameters:
        - {name: id, in: path, required: true, schema: {type: string}, description: "An ID, a signed token or a JWT."}
      responses: *done
  /publishers:
    get:
      operationId: listPublishers
      summary: The encoders that publish to this edge, by path
      parameters: [{name: path, in: query, schema: {type: string}, description: Only this stream.}, *limit, *cursor]
      responses:
        "200":
          description: A page of publishers
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Publisher"}}}]
        default: *problem
  /publishers/{id}:
    delete:
      operationId: disconnectPublisher
      summary: Disconnect a publisher, which may connect again
      parameters: [{name: id, in: path, required: true, schema: {type: string}}]
      responses:
        "204": {description: It is being disconnected}
        default: *problem
  /pushes:
    get:
      operationId: listPushes
      summary: The pushes, by path
      description: In a cluster, each stream has the state and the figures of the edge that sends it.
      parameters:
        - {name: path, in: query, schema: {type: string}, description: "Only this stream, also of a wildcard."}
        - {name: scope, in: query, schema: {type: string, enum: [cluster, node], default: cluster}}
        - *limit
        - *cursor
      responses:
        "200":
          description: A page of pushes
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Push"}}}]
        default: *problem
  /pushes/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}, example: youtube}]
    get:
      operationId: getPush
      summary: One push
      responses:
        "200": &push
          description: The push
          content: {application/json: {schema: {$ref: "#/components/schemas/Push"}}}
        default: *problem
    put:
      operationId: putPush
      summary: Add or replace a push
      description: >-
        The ID has up to 64 letters, digits, dots, hyphens and underscores. The push is stored like a source, and
        connects after the response. The status is 400 if it is invalid, and 409 if the configuration defines it, or if
        the storage is missing or full.
      requestBody:
        required: true
        content:
          application/json:
            schema: {allOf: [{$ref: "#/components/schemas/PushInput"}, {required: [path, url]}]}
            example: {path: /live/show, url: "rtmps://a.rtmps.youtube.com/live2/KEY", published_only: true}
      responses: {"200": *push, "201": *push, default: *problem}
    patch:
      operationId: patchPush
      summary: Pause or resume a push, or change other fields
      description: Fields that the body lacks keep their value. A new `path` or `url` makes the push reconnect.
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/PushInput"}}}
      responses: {"200": *push, default: *problem}
    delete:
      operationId: deletePush
      summary: Disconnect and remove a push
      responses: *done
  /ladders:
    get:
      operationId: listLadders
      summary: The ladders of `-abr` and of this API, by path
      parameters: [*limit, *cursor]
      responses:
        "200":
          description: A page of ladders
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Ladder"}}}]
        default: *problem
  /ladders/{path}:
    parameters: [{name: path, in: path, required: true, schema: {type: string}, example: cam/door}]
    get:
      operationId: getLadder
      summary: One ladder; the stream at its path has the state of the renditions
      responses:
        "200": &ladder
          description: The ladder
          content: {application/json: {schema: {$ref: "#/components/schemas/Ladder"}}}
        default: *problem
    put:
      operationId: putLadder
      summary: Add or replace a ladder for adaptive bit rate
      description: >-
        The path and all members may have one `*`, as in `-abr`. The ladder is stored like a source. The status is 400
        if it is invalid, and 409 if the configuration defines it, if a source has its path, or if the storage is full.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [members]
              properties:
                members: {type: array, items: {type: string}, description: "2 to 9 paths of live streams, the best first."}
            example: {members: [/cam/door-main, /cam/door-sub]}
      responses: {"200": *ladder, "201": *ladder, default: *problem}
    delete:
      operationId: deleteLadder
      summary: Remove a ladder and end its stream; the members stay
      responses: *done
  /srt-connections:
    get:
      operationId: listSRTConnections
      summary: The SRT connections of this edge with their statistics, by path
      parameters: [{name: path, in: query, schema: {type: string}, description: Only this stream.}, *limit, *cursor]
      responses:
        "200":
          description: A page of connections
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/SRTConnection"}}}]
        default: *problem
  /origins:
    get:
      operationId: listOrigins
      summary: The origin servers, by name, without sources
      parameters: [*limit, *cursor]
      responses:
        "200":
          description: A page of origins
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Origin"}}}]
        default: *problem
  /origins/{name}:
    patch:
      operationId: patchOrigin
      summary: Drain or resume an origin
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [draining]
              properties:
                draining: {type: boolean}
                everywhere:
                  type: boolean
                  description: >-
                    Applies to every edge, and is stored. Without it, the change applies to this edge until it
                    restarts, which the header `Weir-Note` says in a cluster.
      responses: *done
  /origin-sessions:
    get:
      operationId: getOriginSessions
      summary: The sessions of all edges at the origins and sources
      description: Includes the old processes of upgrades. An HTTP stream counts for 30 s after its last request.
      responses:
        "200":
          description: The sessions
          content:
            application/json:
              schema:
                type: object
                required: [sessions]
                properties:
                  sessions:
                    type: object
                    description: By `scheme://name`. An origin without sessions is left out.
                    additionalProperties: {type: integer}
                  uncounted:
                    type: array
                    description: The edges that may have further sessions.
                    items: {type: object, required: [edge, reason],
                      properties: {edge: {type: string}, reason: {type: string}}}
                  drained: {type: array, items: {type: string}, description: The names drained at every edge.}
        default: *problem
  /timeshift:
    get:
      operationId: getTimeshift
      summary: The time-shift recordings on this edge's disk
      responses:
        "200":
          description: The disk's use, and all streams that have files on it
          content: {application/json: {schema: {$ref: "#/components/schemas/TimeshiftDisk"}}}
        default: *problem
  /cache:
    get:
      operationId: getCache
      summary: The figures of the HTTP cache
      description: All cache operations return 409 if -mode lacks cache.
      responses:
        "200":
          description: The figures
          content: {application/json: {schema: {$ref: "#/components/schemas/Cache"}}}
        default: *problem
  /cache/objects:
    get:
      operationId: listCacheObjects
      summary: The cached objects, by key
      description: Considers at most 10,000 objects, and reads the disk for at most 2 s. Narrow it with `prefix`.
      parameters: [{name: prefix, in: query, schema: {type: string}}, *limit, *cursor]
      responses:
        "200":
          description: A page of objects
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/CacheObject"}}}]
        default: *problem
  /cache/purge:
    post:
      operationId: purgeCache
      summary: Purge objects on all edges
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              description: Needs exactly one of url, urls, prefix and tag.
              properties:
                url: &text {type: string}
                urls: &texts {type: array, items: {type: string}}
                prefix: *text
                tag: *text
                soft: {type: boolean, description: Marks the objects stale instead of removing them.}
      responses:
        "200":
          description: The number of objects on this edge
          content:
            application/json:
              schema: {type: object, required: [purged], properties: {purged: &count {type: integer, format: int64}}}
        default: *problem
  /rules:
    get:
      operationId: listRules
      summary: The values of -rule, in the order of the configuration
      parameters: [*limit, *cursor]
      responses:
        "200":
          description: A page of rules
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Rule"}}}]
        default: *problem
  /explain:
    get:
      operationId: explain
      summary: What this edge would do with a URL, and why
      description: No origin and no auth hook is contacted, and credentials in the URL are not verified.
      parameters:
        - {name: url, in: query, required: true, schema: {type: string}, description: "A path or a viewer's URL."}
        - {name: method, in: query, schema: {type: string, default: GET}, description: Of an HTTP request.}
        - {name: referer, in: query, schema: {type: string}, description: The URL of the page that sends it.}
      responses:
        "200":
          description: The explanation, without secrets
          content: {application/json: {schema: {$ref: "#/components/schemas/Explanation"}}}
        default: *problem
  /config:
    get:
      operationId: getConfig
      summary: The effective configuration, without secrets
      responses:
        "200":
          description: All settings, by name
          content:
            application/json:
              schema:
                type: object
                required: [settings]
                properties: {settings: {type: array, items: {$ref: "#/components/schemas/Setting"}}}
        default: *problem
  /config/reload:
    post:
      operationId: reloadConfig
      summary: Read the configuration again
      description: If it is invalid, nothing changes, and the status is 422 with the causes in `errors`.
      responses:
        "200":
          description: The names of the settings that have changed, those that need a restart, and hidden values
          content:
            application/json:
              schema: {type: object, properties: {changed: *texts, need_restart: *texts, warnings: *texts}}
        default: *problem
  /cluster:
    get:
      operationId: getCluster
      summary: The nodes of the cluster
      responses:
        "200":
          description: The cluster, which has no nodes unless it is enabled
          content: {application/json: {schema: {$ref: "#/components/schemas/Cluster"}}}
        default: *problem
  /requests:
    get:
      operationId: followRequests
      summary: The latest errors of this edge, and then each request or session as it ends
      description: >-
        Each line is JSON as in the access log, or `{"lost": N}` if the client has read too slowly, or empty.
      parameters:
        - {name: path, in: query, schema: {type: string}, description: A prefix.}
        - {name: client, in: query, schema: {type: string}, description: An address or a CIDR prefix.}
        - {name: origin, in: query, schema: {type: string}, description: The name of an origin or a peer.}
        - name: result
          in: query
          schema: {type: array, items: {type: string, enum: [served, canceled, rejected, limited, failed]}}
        - {name: latest, in: query, schema: {type: boolean, default: true}, description: Start with the latest errors.}
        - {name: follow, in: query, schema: {type: boolean, default: true}, description: Wait for new requests.}
      responses:
        "200": {description: Lines of JSON, content: {application/jsonl: {schema: {type: string}}}}
        default: *problem
  /events:
    get:
      operationId: streamEvents
      summary: Server-sent events
      description: >-
        Each message has an Event as `data`, with its `id`, and its type as `event`. A message of the type `gap` says
        that events were missed, so the client should read the state again.
      parameters:
        - {name: Last-Event-ID, in: header, schema: {type: string}, description: Resumes after this event.}
      responses:
        "200": {description: An endless response, content: {text/event-stream: {schema: *text}}}
        default: *problem
  /events/recent:
    get:
      operationId: listEvents
      summary: The last 10,000 events, newest first
      parameters: [{name: path, in: query, schema: *text, description: Only those of this stream.}, *limit, *cursor]
      responses:
        "200":
          description: A page of events
          content:
            application/json:
              schema:
                allOf: [*page, properties: {items: {type: array, items: {$ref: "#/components/schemas/Event"}}}]
        default: *problem
components:
  securitySchemes:
    bearer: {type: http, scheme: bearer, description: "The value of -admin.token. Without one, loopback is open."}
    basic: {type: http, scheme: basic, description: "Any user name, with -admin.token as the password."}
  parameters:
    path:
      name: path
      in: path
      required: true
      schema: *text
      example: cam/door
      description: The stream's path. Its first slash is optional, and slashes may be escaped as %2F.
    limit: {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000, default: 100}}
    cursor: {name: cursor, in: query, schema: *text, description: The `next_cursor` of the previous page.}
  responses:
    Problem:
      description: An error
      content: {application/problem+json: {schema: {$ref: "#/components/schemas/Problem"}}}
  schemas:
    Problem:
      type: object
      required: [type, title, status, detail]
      properties: {type: *text, title: *text, status: {type: integer}, detail: *text, errors: *texts}
    Page:
      type: object
      required: [items, total]
      properties:
        total: {type: integer, description: The items of all pages.}
        next_cursor: {type: string, description: Absent on the last page.}
        truncated: {type: boolean, description: More items exist than the pages cover.}
        unreachable: {type: array, items: {type: string}, description: The edges whose items are missing.}
    State:
      type: string
      enum: [idle, connecting, live, vod, failed]
      description: >-
        `vod` for a cached or relayed stream that is not live.
        `live` while media arrives. `failed` lasts through retries, until media arrives or the source is changed. `idle`
        means not pulled, and not known to fail.
    Reason:
      type: string
      enum: [unreachable, auth_failed, not_found, refused, no_media, unsupported_codec, viewers_fail]
      description: Why the state is `failed`.
    Status:
      type: object
      required: [state, since]
      properties:
        state: {$ref: "#/components/schemas/State"}
        reason: {$ref: "#/components/schemas/Reason"}
        since: &time {type: string, format: date-time}
        last_error: {type: string, description: Stays after a recovery.}
        last_error_at: *time
    Track:
      type: object
      description: Values that are not known yet are absent. Markers are listed once there has been one.
      required: [type, codec]
      properties:
        type: {type: string, description: "`video`, `audio`, `text` for subtitles, or `application` for markers."}
        codec: {type: string, example: H.264}
        width: {type: integer}
        height: {type: integer}
        frame_rate: {type: number}
        sample_rate: {type: integer}
        key: {type: string, example: audio-de, description: "Unique in the stream. `?lang=` accepts that of audio."}
        language: {type: string, example: de, description: An RFC 5646 tag.}
        role:
          type: string
          description: "`description`, `supplementary`, `forced-subtitle` or `caption`. A main track has none."
        label: *text
        captions: {type: string, example: "CC1:en,CC3:es", description: The declared closed captions of video.}
        omitted: {type: string, description: "Which outputs leave the track out, and why."}
    Rendition:
      type: object
      description: Its name and its keyframes are known only at the edge that is packaging HLS and DASH.
      required: [path, state]
      properties:
        path: *text
        name: {type: string, example: video-1, description: In the names of playlists and segments.}
        state: {type: string, enum: [idle, connecting, live, failed]}
        height: {type: integer}
        gop_s: {type: number, description: The keyframe interval.}
        aligned: {type: boolean, description: It has the keyframes of the rendition that started first.}
        sync:
          type: string
          enum: [timestamps, arrival]
          description: What matches its frames to the others. With arrival, a difference in latency shifts lip sync.
    Stream:
      allOf:
        - &status {$ref: "#/components/schemas/Status"}
        - &metadata {$ref: "#/components/schemas/Metadata"}
        - type: object
          required:
            [path, kind, viewers, in_bits_per_second, out_bits_per_second, uptime_s, reconnects, lost_packets, urls]
          properties:
            path: *text
            query: {type: string, description: "Selects a stream at an origin. Values that may be secret are hidden."}
            kind:
              type: string
              enum: [source, channel, ladder, cached, relayed, dynamic]
              description: >-
                A configured source, a linear channel, a ladder of `-abr`, a path with viewers in the cache or in
                pass-through, or another path that is running.
            cache_hit_ratio: {type: number, description: "Of the bytes to a cached stream's viewers, from 0 to 1."}
            spared_bytes: {<<: *count, description: What its current viewers got without a fetch from the origin.}
            declared_bits_per_second: {<<: *count, description: In the manifest or SDP of a cached or relayed stream.}
            preview: {type: string, description: "The path of its playlist or file, for `getPreview`."}
            renditions: {type: array, items: {$ref: "#/components/schemas/Rendition"}}
            timeshift: {$ref: "#/components/schemas/Timeshift"}
            origin: {type: string, description: The server or edge that it is pulled from.}
            tracks: &tracks {type: array, items: {$ref: "#/components/schemas/Track"}}
            title: {type: string, description: The now-playing title.}
            viewers: {type: integer, description: Includes edges that pull from this one.}
            in_bits_per_second:
              <<: *count
              description: The mean of the last 5 to 10 s. For a cached stream, the highest rate to one viewer.
            out_bits_per_second: {<<: *count, description: "To all viewers. 0 if its metrics have the label (other)."}
            uptime_s: {<<: *count, description: Since media last began to arrive.}
            reconnects: {type: integer, description: Since the pull started.}
            lost_packets: {<<: *count, description: "Between the source and this edge, since the pull started."}
            lag_s: &lag {type: number, description: How far the media has fallen behind real time. Absent if 0.}
            loss_ratio: &loss {type: number, description: The share of the recent packets that were lost. Absent if 0.}
            packager: &packager
              type: string
              description: >-
                In a cluster, the node that packages the stream's HLS and DASH. An edge without such viewers may not
                know it.
            spares: &spares {<<: *texts, description: The nodes that can continue at once if the packager fails.}
            warnings:
              <<: *texts
              description: Why outputs cannot start or omit a track, and recent problems of SRT connections.
            urls:
              type: object
              description: Playback URLs on this edge's listeners, without credentials.
              properties:
                rtsp: *text
                player: *text
                hls: *text
                hls_ts: *text
                dash: *text
                whep: *text
                mp4: *text
                ts: *text
                flv: *text
                rtmp: *text
                srt: *text
                mjpeg: {type: string, description: Only while the stream has Motion JPEG.}
                rewind_hls: &pastURL {type: string, description: Only for a time-shifted stream.}
                rewind_dash: *pastURL
                timeshift: *pastURL
                file: {type: string, description: Only for a cached or relayed file.}
                last_export: {type: string, description: "The player of the last exported file, if `-vod` serves it."}
                radio: {type: string, description: Only while the stream has MP3 or AAC.}
    Metadata:
      type: object
      properties:
        name: {type: string, description: The display name.}
        logo: {type: string, description: The URL of an image.}
        group: *text
        tvg_id: {type: string, description: The channel's ID in an XMLTV guide.}
    TrackOptions:
      type: object
      description: What the source does not say about its tracks. A change applies when the stream next starts.
      properties:
        lang: {type: string, example: de, description: The language of the default audio.}
        audio: {<<: *texts, description: 'The languages of audio tracks by number, each as "2:es", or "off".'}
        captions: {<<: *texts, description: 'The languages of closed captions, each as "CC3:es".'}
    EndpointOptions:
      type: object
      description: The options of one URL of a source.
      properties:
        transport: {type: string, description: "For RTSP: tcp, udp or auto."}
        max: {type: integer, description: The most sessions at the server.}
        program: {type: integer, description: The program of a multi-program MPEG-TS.}
        variants: {type: integer, description: The most variants of an HLS source to pull.}
        probe: {type: string, description: "The health check, such as tcp or off."}
        interface: {type: string, description: The network interface for multicast.}
        ca: {type: string, description: A file on the edge with CA certificates.}
        fingerprint: {type: string, description: The SHA-256 of the server's certificate.}
        page_url: {type: string, description: The pageUrl of RTMP's connect command.}
        swf_url: {type: string, description: The swfUrl of RTMP's connect command.}
        writes: {type: boolean, description: "Any RTSP viewer's writes, such as the back channel, get the credentials."}
    EndpointInput:
      allOf:
        - &options {$ref: "#/components/schemas/EndpointOptions"}
        - type: object
          properties:
            url: {type: string, description: "An rtsp(s), http(s), udp, rtp or file URL. It may contain credentials."}
            username: {type: string, description: "Replaces that in `url`, and needs no escaping."}
            password: {type: string, format: password, description: "Replaces that in `url`, and needs no escaping."}
            headers: {<<: *texts, description: 'HTTP request headers, each as "Name: value".'}
    Endpoint:
      allOf:
        - *options
        - type: object
          description: Omits the password, the URL's path and query, and headers, since all may be secret.
          required: [server, has_password]
          properties:
            server: {type: string, example: "rtsp://10.0.0.9"}
            username: *text
            has_password: {type: boolean}
    SourceInput:
      allOf:
        - &endpointInput {$ref: "#/components/schemas/EndpointInput"}
        - *metadata
        - &trackOptions {$ref: "#/components/schemas/TrackOptions"}
        - type: object
          description: An unknown field is an error. In a patch, 0 or an empty value removes an option; null does not.
          properties:
            always: &always {type: boolean, description: Pulls the source even without viewers.}
            timeshift: &timeshift
              type: string
              description: How much of the past is kept, such as `2h`. It overrides `-timeshift`, and `0` records nothing.
            fallback: &fallback {type: boolean, description: "Lets encoders publish the path, and plays without them."}
            keep_credentials:
              type: boolean
              description: >-
                In a patch, a new `url` without credentials keeps the stored ones if it has the same scheme, host and
                port. Otherwise it needs a `password`, which may be empty, if one is stored.
            backups:
              type: array
              description: In order of preference. A patch replaces all of them.
              items: {oneOf: [*endpointInput, {type: string, description: Only the URL.}]}
    Source:
      allOf:
        - *status
        - *metadata
        - *trackOptions
        - &endpoint {$ref: "#/components/schemas/Endpoint"}
        - type: object
          required: [path, always, editable]
          properties:
            path: *text
            always: *always
            timeshift: *timeshift
            fallback: *fallback
            backups: {type: array, items: *endpoint}
            editable: {type: boolean, description: "It was added through the API, which can therefore change it."}
    SourceTest:
      allOf:
        - *status
        - type: object
          properties:
            tracks: *tracks
            frame:
              type: object
              description: Absent without usable video.
              required: [content_type, data]
              properties:
                content_type: {type: string, enum: [video/mp4, image/jpeg]}
                data: {type: string, format: byte}
    Viewer:
      type: object
      required: [id, address, path, protocol, since, sent_bytes]
      properties:
        id: {type: string, description: "In a cluster, it ends with `@` and the edge's name."}
        edge: {type: string, description: The edge that serves it. Absent without a cluster.}
        address: *text
        user: *text
        path: *text
        protocol: {type: string, enum: [rtsp, http, webrtc, rtmp, srt]}
        user_agent: {type: string, description: The first 160 bytes.}
        token_id: {type: string, description: "Of its signed link or JWT, for `revokeToken`."}
        token_until: *time
        since: *time
        sent_bytes: *count
    Token:
      type: object
      required: [id, path, publish, until, revoked]
      properties:
        {id: *text, path: *text, user: *text, publish: {type: boolean}, until: *time, revoked: {type: boolean},
         live_only: {type: boolean}}
    Ban:
      type: object
      required: [address, until, manual]
      properties: {address: *text, until: *time, manual: {type: boolean, description: It was set by an operator.}}
    Block:
      type: object
      required: [address, path, until]
      properties: {address: *text, user: *text, path: *text, until: *time}
    ChannelList:
      type: object
      required: [path, location, channels, filtered, skipped]
      properties:
        path: {type: string, description: The folder that holds the channels.}
        location: {type: string, description: "The file name, or the scheme and host."}
        channels: {type: integer}
        filtered: {type: integer, description: Entries in groups that are not selected.}
        skipped: {type: integer, description: Entries that cannot be used.}
        skipped_lines:
          type: array
          description: The first 20 skipped entries.
          items: {type: object, required: [line, reason], properties: {line: {type: integer}, reason: *text}}
        max: {type: integer, description: How many channels may be pulled at once.}
        loaded_at: *time
        error: {type: string, description: Why the last attempt to load it failed. The previous channels remain.}
    VODAsset:
      type: object
      required: [path, tracks]
      properties:
        path: *text
        tracks:
          type: array
          items:
            type: object
            required: [type, format]
            properties:
              type: {type: string, enum: [video, audio, text, application]}
              format: {type: string, example: AAC audio}
              language: {type: string, example: de}
              role: {type: string, description: As in DASH. A main track has none.}
              label: *text
              omitted: {type: string, description: Why viewers do not get the track.}
              warning: {type: string, description: Why the text of subtitles may be garbled or incomplete.}
    VODMount:
      type: object
      required: [path, viewers]
      properties:
        path: {type: string, description: "Of the asset, or of the folder that has the wildcard."}
        location: {type: string, description: "The local folder, or the origin's host. It is missing for -origin."}
        viewers: {type: integer, description: At this edge.}
        url: {type: string, description: Of its listing or its player.}
    Publisher:
      type: object
      required: [id, path, role, state, since, protocol, address, in_bits_per_second, received_bytes, lost_packets]
      properties:
        id: *text
        path: *text
        role: {type: string, enum: [primary, backup]}
        state:
          type: string
          enum: [active, standby, silent]
          description: Viewers see it; they see another one; or it is connected but does not deliver.
        since: *time
        protocol: *text
        address: *text
        user: *text
        user_agent: *text
        tracks: *tracks
        in_bits_per_second: {<<: *count, description: The mean of the last 5 to 10 s.}
        received_bytes: *count
        lost_packets: *count
        lag_s: *lag
        loss_ratio: *loss
        keyframe_interval_s: {type: number, description: The last one.}
        origin: {type: string, description: "Where it is forwarded to. `path` then ends in `…`, in place of the name."}
        push: {$ref: "#/components/schemas/PushStatus"}
    SRTConnection:
      type: object
      required:
        [path, role, address, since, key_bits, latency_s, rtt_s, packets, lost_packets, retransmitted_packets,
         dropped_packets]
      properties:
        path: *text
        role: {type: string, enum: [publisher, source, viewer, push]}
        address: {type: string, description: Of the peer.}
        since: *time
        key_bits: {type: integer, description: "The size of the AES key, or 0 without encryption."}
        latency_s: {type: number, description: As agreed with the peer.}
        rtt_s: {type: number, description: The smoothed round-trip time.}
        packets: {<<: *count, description: Data packets sent or received. Each counts once.}
        lost_packets: {<<: *count, description: "Found missing by the receiver, whether or not they were repaired."}
        retransmitted_packets: *count
        dropped_packets: {<<: *count, description: Given up as too late. These damage the media.}
    Origin:
      type: object
      required: [name, scheme, state, draining, full, discovered, weight, sessions, dials, failures]
      properties:
        name: *text
        scheme: *text
        pools: {<<: *texts, description: The path prefixes that it serves.}
        strip: {type: boolean, description: It gets each path without the prefix.}
        state: {type: string, enum: [idle, up, down, ejected]}
        reason: *text
        since: *time
        draining: {type: boolean}
        drained_by:
          type: array
          items: {type: string, enum: [operator, agent]}
          description: Only `weir agent -ready` on the origin's host ends the drain of an agent.
        agent_lost: {type: boolean, description: "Its agent has crashed or is unreachable, so `load` is not current."}
        full: {type: boolean, description: "It is at a limit, or has just refused a viewer for lack of room."}
        streams: {<<: *texts, description: "The paths that it serves to this edge now, up to 1,000."}
        renumbered_playlists: {type: integer, description: Its playlists that continue those of another origin.}
        discovered: {type: boolean, description: It is known only through its agent.}
        agent: {type: string, description: The node name of its agent.}
        weight: {type: integer}
        sessions: {type: integer}
        load: {type: number, description: "From 0 to 1, as its agent reports."}
        dials: *count
        failures: *count
        last_error: *text
        last_error_at: *time
        recent:
          type: object
          description: This edge's requests to it in the last 25 seconds.
          required: [requests, failures]
          properties:
            requests: *count
            failures: {<<: *count, description: "Those with a server error, 429 or no response."}
            first_byte_seconds: {type: number, description: The mean time until the response header.}
            2xx: {<<: *count, description: The responses of this status class. Absent if there are none.}
            3xx: *count
            4xx: *count
            5xx: *count
    Timeshift:
      type: object
      required: [path, window_s, ranges, bytes, recording]
      properties:
        path: *text
        window_s: {type: number, description: How much is kept. 0 if the stream is no longer time-shifted.}
        ranges:
          type: array
          description: The recorded times, oldest first. A stream has the cluster's, and `/timeshift` this edge's.
          items: {type: object, required: [start, end], properties: {start: *time, end: *time}}
        bytes: {<<: *count, description: On this edge's disk.}
        recording: {type: boolean, description: This edge is recording it.}
        error: {type: string, description: Why the recording fails at this edge.}
        warning: {type: string, description: Why the running stream keeps less than half of its window.}
        export:
          type: object
          description: The state of `-timeshift.export` at this edge.
          required: [dir]
          properties:
            dir: *text
            last_file: *text
            pending_since: {<<: *time, description: The start of the oldest media that is in no file yet.}
            error: {type: string, description: Why a file is late or incomplete.}
    TimeshiftDisk:
      type: object
      required: [used_bytes, limit_bytes, streams]
      properties:
        used_bytes: *count
        limit_bytes: {<<: *count, description: "`-timeshift.disk` as far as the disk has room, or 0 without `-timeshift.dir`."}
        error: {type: string, description: The latest problem with files that are already written.}
        streams: {type: array, items: {$ref: "#/components/schemas/Timeshift"}}
    Cache:
      type: object
      required: [hits, stale, misses, passed, objects, memory_bytes, memory_limit_bytes, disk_bytes, disk_limit_bytes]
      properties:
        hits: *count
        stale: *count
        misses: *count
        errors: {<<: *count, description: Requests that got a cached error. They are no hits.}
        passed: {<<: *count, description: Requests that cannot be cached.}
        hit_ratio: {type: number, description: "The share of the sent bytes that needed no fetch, from 0 to 1."}
        objects: *count
        memory_bytes: *count
        memory_limit_bytes: *count
        disk_bytes: *count
        disk_limit_bytes: *count
    CacheObject:
      type: object
      required: [key, status, size_bytes, memory_bytes, disk_bytes, age_s, fresh_s]
      properties:
        key: *text
        variant: {type: string, description: The request header values that select it.}
        status: {type: integer}
        type: *text
        class: {type: string, example: segment}
        tags: *texts
        size_bytes: {<<: *count, description: -1 while unknown.}
        memory_bytes: *count
        disk_bytes: *count
        age_s: {type: number}
        fresh_s: {type: number, description: Negative if it is stale.}
        being_filled: {type: boolean}
    Rule:
      type: object
      required: [path, source]
      properties:
        path: {type: string, description: "A prefix, or a pattern with a *."}
        source: {type: string, description: Where it was set.}
        options: {type: array, items: *text, description: "As name=value, without percent-encoding."}
        overridden: {type: array, items: *text, description: Options that a more specific rule replaces for this URL.}
    Explanation:
      type: object
      required: [protocol, path, reason]
      properties:
        protocol: {type: string, enum: [http, rtsp, rtmp]}
        path: {type: string, description: In canonical form.}
        mode: {type: string, description: The mode that serves the request. Absent if none does.}
        reason: *text
        status: {type: integer, description: The status with which a rule answers. Absent for a health check.}
        stream: *text
        rules: {type: array, items: {$ref: "#/components/schemas/Rule"}, description: From general to specific.}
        credentials:
          type: array
          description: The request needs one of these. Absent if it needs none.
          items: {type: string, enum: [address, signed-url, jwt, certificate, password, hook]}
        origins:
          type: array
          items:
            type: object
            required: [name, url, state]
            properties:
              name: *text
              url: {type: string, description: "What the origin is asked for, without credentials and query."}
              pool: {type: string, description: The path prefix of its pool. Absent for a source.}
              state: *text
              backup: {type: boolean}
        cache_key: {type: string, description: Absent if the cache is not used. Possible credentials are masked.}
        unkeyed: {type: array, items: *text, description: Parameters that are sent to the origin but not in the key.}
        ignored: {type: array, items: *text, description: Parameters that -cache.ignore-query removes.}
        origin_checks: {type: array, items: *text, description: The values of credential that an origin checks.}
        unchecked: {type: array, items: *text, description: Its values that have no effect on this URL.}
        learned: {type: array, items: *text, description: What the origin's responses have shown the cache.}
    Setting:
      type: object
      required: [name, value]
      properties:
        name: *text
        value: *text
        source: {type: string, description: Where it was set. Absent for a default.}
        needs_restart: {type: boolean, description: The configuration has a newer value.}
    Node:
      type: object
      required:
        - name
        - version
        - uptime_s
        - ready
        - draining
        - log_level
        - viewers
        - out_bits_per_second
        - streams
        - cpu_seconds
        - memory_bytes
      properties:
        empty: {type: boolean, description: "The edge has no source or origin, and expects none."}
        origin_limit_bits_per_second: {type: integer, description: "The value of -origin.bandwidth, if it is set."}
        keeps_state: {type: boolean, description: Changes through this API are saved to disk.}
        name: {type: string, description: "The name in the cluster, or else the host name."}
        version: *text
        uptime_s: *count
        ready: {type: boolean}
        draining: {type: boolean}
        log_level: *text
        problems: {<<: *texts, description: The components that are degraded or not ready.}
        viewers: *count
        out_bits_per_second: *count
        streams:
          type: object
          description: The number of streams in each state.
          required: [idle, connecting, live, failed]
          properties: {idle: *count, connecting: *count, live: *count, vod: *count, failed: *count}
        cpu_seconds: {type: number, description: Since the start. 0 if the system does not report it.}
        memory_bytes: {<<: *count, description: Resident memory. 0 if the system does not report it.}
    Sample:
      type: object
      description: Averages are since the previous sample.
      required: [time, viewers, out_bits_per_second, live_streams, memory_bytes]
      properties:
        time: *time
        viewers: *count
        out_bits_per_second: *count
        live_streams: *count
        failures_per_second: {type: number, description: "Viewers' requests that failed, or were refused at a limit."}
        requests_per_second:
          type: object
          description: Viewers' finished requests and sessions by status class, such as `4xx`. Rates of 0 are absent.
          additionalProperties: {type: number}
        origin_bits_per_second: {type: integer, description: What has arrived from origins and sources.}
        spared_bits_per_second: {type: integer, description: What viewers got without the origins sending it.}
        cache_hit_ratio: {type: number, description: "By bytes, from 0 to 1. Absent if the cache has sent none."}
        cpu_cores: {type: number, description: Absent in the first sample.}
        memory_bytes: *count
    Ladder:
      type: object
      required: [path, members, editable]
      properties:
        path: *text
        members: {type: array, items: *text}
        editable: {type: boolean, description: It was added through this API.}
        error: {type: string, description: "Why it is not in effect, such as a conflict with a later `-abr`."}
    PushInput:
      type: object
      properties:
        path: {type: string, description: "A stream, or a wildcard such as /live/*, which needs a * in `url` too."}
        url: {type: string, writeOnly: true, description: "With the stream key, and the protocol's options after a #."}
        paused: {type: boolean}
        published_only: {type: boolean, description: "Send only while an encoder delivers, and so never a fallback."}
    PushStatus:
      type: object
      required: [path, state, out_bits_per_second, sent_bytes, failures]
      properties:
        path: *text
        state:
          type: string
          enum: [paused, waiting, standby, connecting, sending, failed]
          description: >-
            `waiting` for an encoder, or for a stream that the wildcard matches. `standby` while another edge sends, or
            the edges elect one. `failed` lasts through retries.
        since: *time
        node: {type: string, description: "The edge that sends, or tries to."}
        out_bits_per_second: *count
        sent_bytes: *count
        failures: *count
        last_error: {type: string, description: Stays after a recovery.}
        last_error_at: *time
    Push:
      description: Its figures are the sums of its `streams`, and its state is the last in the enum that one has.
      allOf:
        - {$ref: "#/components/schemas/PushStatus"}
        - type: object
          required: [id, server, paused, published_only, editable]
          properties:
            id: *text
            server: {type: string, description: The scheme and the host of its URL.}
            paused: {type: boolean}
            published_only: {type: boolean}
            editable: {type: boolean, description: It was added through this API.}
            streams: {type: array, items: {$ref: "#/components/schemas/PushStatus"}}
    Alert:
      type: object
      description: It concerns the stream at `path`, or `origin`, or else the edge.
      required: [kind, message]
      properties:
        kind: {type: string, description: "Such as `origin_down`. It is stable, unlike `message`."}
        reason: {type: string, description: "The main one for which viewers fail or are refused, as in the access log."}
        path: *text
        query: *text
        origin: *text
        edge: {type: string, description: Another edge that the alert is about.}
        push: *text
        message: *text
        error: *text
        since: *time
        server: {type: string, description: Several streams or pushes fail there for one cause. `path` is the first.}
        streams: {type: integer, description: How many streams or pushes share the alert.}
        paths: {type: array, items: *text, description: The first 100 of them.}
        ladder: {type: string, description: The ladder of which `path` is a member.}
    Cluster:
      type: object
      required: [enabled, name, nodes]
      properties:
        enabled: {type: boolean}
        name: {type: string, description: Of this node.}
        shares_sources: {type: boolean, description: "Sources are stored in the cluster, and need no -source-file."}
        viewers: {<<: *count, description: Of all edges that respond. Each viewer counts at one edge.}
        nodes:
          type: array
          items:
            type: object
            required: [name, role, state, since, started, address]
            properties:
              name: *text
              role: {type: string, example: edge}
              state: {type: string, example: alive}
              version: {type: string, description: Absent if it has left.}
              lost: {type: boolean, description: "Its state is `left`, because it has crashed or is unreachable."}
              since: *time
              started: *time
              address: {type: string, description: For gossip.}
              modes: *texts
              services: {<<: *texts, description: The URLs of its listeners.}
              redirect: {<<: *texts, description: The URLs to which full edges redirect viewers.}
              load: *sample
              pulls:
                type: array
                description: Its live streams, up to 1,000. `load` has their number.
                items:
                  type: object
                  required: [stream]
                  properties:
                    stream: {type: string, description: The path and query.}
                    peer: {type: string, description: The edge that it is pulled from. Absent for an origin.}
                    input: {type: string, description: "Of a published stream: its publisher's role, or `fallback`."}
                    packager: *packager
                    spares: *spares
    Event:
      type: object
      description: Also the body of a webhook request.
      required: [id, type, time]
      properties:
        id: {<<: *count, description: Increases with each event of a node.}
        type:
          type: string
          enum: [stream.up, stream.down, stream.idle, stream.switched, origin.up, origin.down, publisher.connected,
                 publisher.disconnected, push.up, push.down, push.idle, timeshift.gap, timeshift.exported,
                 alert.raised, alert.cleared]
        message: {type: string, description: Of an alert.}
        kind: {type: string, description: Of an alert.}
        time: *time
        node: *text
        path: *text
        query: *text
        origin: *text
        previous_origin: *text
        address: {type: string, description: Of a publisher.}
        file: {type: string, description: Of an export.}
        push: {type: string, description: The ID of a push.}
        ladder: {type: string, description: The ladder of which `path` is a member.}
        reason: {$ref: "#/components/schemas/Reason"}
        error: *text
