/* Code that all web UIs share: access token handling and rendering helpers. */
const KEY = document.title.replaceAll(' ', '-') + '-key';
const $ = id => document.getElementById(id);
const show = (id, yes) => { $(id).hidden = !yes; };
const number = n => n.toLocaleString('en');
const clock = at => new Date(at * 1000).toLocaleTimeString([], {hour12: false});

function make(tag, text = '', classes = '', ...children) {
  const element = document.createElement(tag);
  element.textContent = text;
  if (classes) element.className = classes;
  element.append(...children);
  return element;
}
function size(bytes) {
  for (const unit of ['B', 'KiB', 'MiB']) {
    if (bytes < 1024) return (unit === 'B' ? bytes : bytes.toFixed(1)) + ' ' + unit;
    bytes /= 1024;
  }
  return bytes.toFixed(2) + ' GiB';
}
function duration(seconds) {
  const s = Math.max(0, Math.round(seconds));
  if (s < 60) return s + ' s';
  const [large, unit, small, rest] = s < 3600 ? [s / 60, 'min', s % 60, 's'] : [s / 3600, 'h', s % 3600 / 60, 'min'];
  return `${large | 0} ${unit}` + (small | 0 ? ` ${small | 0} ${rest}` : '');
}
/* Render a description list. An unchanged list is not rendered again, so that selected text stays selected. */
function list(id, pairs) {
  const text = JSON.stringify(pairs);
  if ($(id).dataset.shown === text) return;
  $(id).dataset.shown = text;
  $(id).replaceChildren(...pairs.flatMap(([term, detail, classes]) => [make('dt', term), make('dd', detail, classes)]));
}

/* Each copy button copies the text of the element that its data-copies attribute names. */
for (const button of document.querySelectorAll('[data-copies]')) button.onclick = async () => {
  const copied = $(button.dataset.copies);
  getSelection().selectAllChildren(copied);  // lets the user copy the text if the clipboard API is unavailable
  if (navigator.clipboard) await navigator.clipboard.writeText(copied.textContent);
  button.textContent = navigator.clipboard ? 'Copied' : 'Selected';
};

/* ---- access token ---- */
const headers = () => ({Authorization: 'Bearer ' + (localStorage.getItem(KEY) || '')});
async function askKey(reason) {
  show('ask-key', true); show('lost', false);
  $('objection').textContent = reason;
  $('connection').textContent = 'not connected';
  await new Promise(done => { $('ask-key').querySelector('form').onsubmit = event => { event.preventDefault(); done(); }; });
  localStorage.setItem(KEY, $('key').value.trim());
  show('ask-key', false);
}
if (location.hash.length > 1) {
  localStorage.setItem(KEY, location.hash.slice(1));
  history.replaceState(null, '', '/');
}
