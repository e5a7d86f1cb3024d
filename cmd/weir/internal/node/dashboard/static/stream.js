// The view of one stream.

import {at, get, setting, url} from './api.js';
import {eventTable} from './events.js';
import {cannotDecode, decodeFrame, stopMedia, trackFacts} from './media.js';
import {publisherTable} from './publishers.js';
import {pushTable} from './pushes.js';
import {alignmentNotices, renditionTable} from './renditions.js';
import {tokenPanel, urlRows} from './share.js';
import {removeButton} from './source.js';
import {srtTable} from './srt.js';
import {timeshiftFacts} from './timeshift.js';
import {badge, el, formatBitrate, formatBytes, formatDuration, icon, stateBadge} from './ui.js';
import {viewerTable} from './viewers.js';
import {
  causeFirst, describeProxied, facts, formatCount, formatPercent, formatSince, formatTime, link, panel, streamName,
  toast, update,
} from './widgets.js';

export function streamView(params) {
  const key = {path: params.get('path') ?? '', query: params.get('query')};
  const heading = el('.row', el('h1', streamName(key))), notices = el('.stack', {hidden: true});
  const details = el('dl.facts.body'), urls = el('dl.facts.urls.body'), screen = preview(key);
  const renditions = renditionTable();
  const explanation = get('explain', {url: at('', key.path) + '/'}).catch(() => ({}));
  const tables = [
    tokenPanel(key.path),
    publisherTable({path: key.path}), pushTable({path: key.path}), srtTable(key.path),
    viewerTable({path: key.path}, {limit: 10}), eventTable({path: key.path}, {limit: 10}),
  ];

  async function refreshStream() {
    const stream = await get(at('streams', key.path), {query: key.query, allow_missing: true});
    const isIdle = stream.kind === 'dynamic' && stream.state === 'idle', isMissing = isIdle && !hasEnded(stream);
    const isClosed = isMissing && !(await setting('publish'))?.length;
    const source = stream.kind === 'source' ? await get(at('sources', key.path)) : null;
    update(heading, el('h1', stream.name ?? streamName(key)),
      hasEnded(stream) ? badge('muted', 'ended') : stateBadge(stream), el('.grow'),
      source?.editable && [el('a.button', {href: link('source', {path: key.path})}, 'Edit'), removeButton(key.path)]);
    update(notices,
      stream.state === 'failed' && el('p.notice.bad', causeFirst(stream.last_error ?? 'The source has failed.')),
      isMissing && el('p.notice.warn', 'No stream is configured or running at this path yet.'),
      isClosed && el('p.notice.warn', 'No encoder may publish: set publish: /live/ in the configuration.'),
      isMissing && !stream.urls.rtmp && el('p.notice.warn', 'OBS needs RTMP: set rtmp: ":1935" in the configuration.'),
      stream.warnings?.map(warning => el('p.notice.warn', warning)), alignmentNotices(stream));
    notices.hidden = !notices.hasChildNodes();
    update(details, trackFacts(stream.tracks), facts(describe(stream, source)));
    update(urls, urlRows(stream.urls), credentialsRow(await explanation));
    urls.parentNode.hidden = !Object.keys(stream.urls).length;
    renditions.show(stream);
    screen.show(stream, isIdle);
  }

  return {
    title: streamName(key),
    content: [
      heading, notices,
      el('.columns.wide-left', screen.content,
        el('.stack', panel('Details', null, details), panel('Playback URLs', null, urls))),
      renditions.content, tables.map(table => table.content),
    ],
    refresh: () => Promise.all([refreshStream(), ...tables.map(table => table.refresh())]),
    close: screen.stop,
  };
}

// credentialsRow warns that the playback URLs, which have no credentials, need some.
const credentialsRow = ({credentials}) => credentials && [
  el('dt.warn', 'Protected'), el('dd', 'Without credentials, such as those of a signed link, these URLs get 401.'),
];

// hasEnded reports whether a stream that is not running has left a recording.
const hasEnded = ({kind, state, timeshift}) =>
  kind === 'dynamic' && state === 'idle' && Boolean(timeshift?.ranges.length || timeshift?.export?.last_file);

function endNotice({urls, timeshift}) {
  const isPending = timeshift.export?.pending_since;
  const file = urls.last_export && el('a.button.primary', {href: urls.last_export, target: '_blank'}, 'Play its file');
  return ['The event has ended. ', isPending ? 'Its file is not written yet.' : file];
}

function describe(stream, source) {
  if (describeProxied(stream)) {
    const isCached = stream.kind === 'cached', declared = stream.declared_bits_per_second;
    return {
      'Mode': isCached ? 'cache' : 'pass-through',
      'Origin': stream.origin,
      'Declared bitrate': declared && formatBitrate(declared),
      'Bitrate': `${formatBitrate(stream.out_bits_per_second)} out`,
      'Origin spared': isCached ?
        `${formatBytes(stream.spared_bytes ?? 0)}, ${formatPercent(stream.cache_hit_ratio)} of its viewers' traffic` :
        'nothing; each viewer is relayed',
    };
  }
  const isLive = stream.state === 'live';
  return {
    'Now playing': stream.title,
    'Path': stream.name && streamName(stream),
    'Group': stream.group,
    'Source': source && [
      source.server, source.username && `user ${source.username}`, source.always ? 'always on' : 'on demand',
      !source.editable && 'set in the configuration',
    ].filter(Boolean).join(', '),
    'Backups': source?.backups?.map(backup => backup.server).join(', '),
    'Input': stream.origin,
    'Packager': stream.packager,
    'Spares': stream.packager && (stream.spares?.join(', ') ?? 'none'),
    'State': !isLive && !hasEnded(stream) && `${stream.state} ${formatSince(stream.since)}`,
    'Uptime': isLive && formatDuration(stream.uptime_s),
    'Reconnects': isLive && formatCount(stream.reconnects),
    'Bitrate': isLive &&
      `${formatBitrate(stream.in_bits_per_second)} in, ${formatBitrate(stream.out_bits_per_second)} out`,
    'Lost packets': isLive && formatCount(stream.lost_packets),
    ...timeshiftFacts(stream.timeshift),
    'Last error': stream.state !== 'failed' && stream.last_error &&
      `${causeFirst(stream.last_error)} at ${formatTime(stream.last_error_at)}`,
  };
}

const placeholders = {
  live: 'Audio only', idle: 'Idle. Playing it starts the pull.', connecting: 'Connecting…', failed: 'No signal',
};

// canPreview reports whether this browser can play a cached or relayed stream by itself.
const canPreview = ({preview, urls}) =>
  Boolean(urls.hls ? el('video').canPlayType('application/vnd.apple.mpegurl') : preview);

// preview shows the latest keyframe, which starts no pull, and plays the stream on request.
function preview({path, query}) {
  const playButton = el('button.primary.controls', {type: 'button', onclick: play}, icon('play'), 'Play');
  let shown = el('p'), file = path, video, isLoading = false;
  const content = el('.screen', shown, playButton);

  function display(node) {
    shown.replaceWith(node);
    shown = node;
    return node;
  }

  async function show(stream, isMissing) {
    if (video || isLoading) return;
    // The API hides parts of a query, so it cannot play such a stream. MP4 does not carry Motion JPEG.
    playButton.hidden = Boolean(isMissing || query || stream.urls.mjpeg);
    file = stream.preview ?? path;
    content.hidden = Boolean(describeProxied(stream)) && !canPreview(stream);
    content.parentNode.classList.toggle('wide-left', !content.hidden);
    if (describeProxied(stream)) return display(el('p', `Play requests ${file} as a viewer would.`));
    if (hasEnded(stream)) return update(shown.matches('.ended') ? shown : display(el('p.ended')), endNotice(stream));
    const hasVideo = stream.tracks?.some(track => track.type === 'video');
    if (stream.state !== 'live' || !hasVideo) {
      return display(el('p', isMissing ? 'Not started' : placeholders[stream.state]));
    }
    isLoading = true;
    const response = await fetch(url(at('snapshots', path), {query})).catch(() => null);
    const canvas = response?.ok && await response.blob().then(decodeFrame, () => null);
    isLoading = false;
    if (!video) display(canvas || el('p', response?.ok ? cannotDecode : 'No frame is available.'));
  }

  function play() {
    video = el('video', {src: url(at('previews', file)), controls: true, autoplay: true, playsinline: true});
    video.muted = true;
    video.onerror = video.onended = () => {
      stop();
      toast('bad', 'The stream has stopped, or this browser cannot play it here. Try a playback URL.');
      display(el('p'));
      playButton.hidden = false;
    };
    display(video);
    playButton.hidden = true;
    video.focus();
  }

  function stop() {
    if (video) stopMedia(video);
    video = null;
  }
  return {content, show, stop};
}
