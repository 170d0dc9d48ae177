// node_modules/preact/dist/preact.mjs
var n;
var t$1;
var i$1;
var f$2;
var u$1;
var o$2;
var e$1;
var l$1;
var c$1;
var a$2;
var h$1 = Symbol.for("pv");
var p$1 = {};
var y$1 = [];
var v$1 = /^m(i|n|o|s|text|space)$/;
var w = Array.isArray;
var d$1 = y$1.slice;
var _$1 = Object.assign;
function g$1(n) {
	n && n.parentNode && n.remove();
}
function m$1(r, i, f, u, o) {
	var e = {
		type: r,
		props: i,
		key: f,
		ref: u,
		__k: null,
		__: null,
		__b: 0,
		__e: null,
		__c: null,
		constructor: h$1,
		__v: o || ++t$1,
		__i: -1,
		__u: 0
	};
	return !o && n.vnode && n.vnode(e), e;
}
function $(n) {
	return n.children;
}
function x$1(n, t) {
	this.props = n, this.context = t, this.__g = 0;
}
function S(n, t) {
	if (null != t) {
		for (var r; t < n.__k.length; t++) if ((r = n.__k[t]) && r.__e) return r.__e;
		if ("function" != typeof n.type || n.props.__P) return null;
	}
	return n.__ && S(n.__, n.__i + 1);
}
function C$1(t) {
	(8 & t.__g || (t.__g |= 8, i$1.push(t), u$1++)) && f$2 == n.debounceRendering || ((f$2 = n.debounceRendering) || queueMicrotask)(j);
}
function j() {
	try {
		for (var t, r, e, l, c, a, s, p = 1; i$1.length;) if (n.__k && n.__k(), i$1.length > p && i$1.sort(o$2), t = i$1.shift(), p = i$1.length, t && 8 & t.__g && (c = t.__P) && (l = (r = t.__v).__e, a = [], s = [], (e = _$1({ constructor: h$1 }, r)).__v = r.__v + 1, n.vnode && n.vnode(e), N(c, e, r, t.__n, c.namespaceURI, 32 & r.__u ? [l] : null, a, l || S(r), 32 & r.__u, s), e.__v = r.__v, e.__.__k[e.__i] = e, B$1(a, e, s), r.__ = r.__e = null, e.__e != l)) for (; (e = e.__) && e.__c && !e.props.__P;) e.__e = null, e.__k.some(function(n) {
			return n && (e.__e = n.__e);
		});
	} finally {
		(u$1 = i$1.length) && (f$2 || queueMicrotask)(j);
	}
}
function L(n, t, r, i, f, u, o, e, l, c, a) {
	var s, h, v, d, _, g, k, b = i.__k || y$1;
	for (w(t) || (t = [t]), l = H(r, t, b, l, g = t.length), s = 0; s < g; s++) null != (v = r.__k[s]) && (h = ~v.__i && b[v.__i] || p$1, v.__i = s, k = N(n, v, h, f, u, o, e, l, c, a), d = v.__e, (h.ref != v.ref || 8 & h.__u) && (h.ref && E(h.ref, null, v, h), v.ref && a.push(v.ref, v.__c || d, v)), _ = _ || d, !(4 & v.__u) || v.__v && l && l == h.__e && "function" == typeof v.type ? "function" == typeof v.type && void 0 !== k ? l = k : d && (l = d.nextSibling) : l = I(v, l, n, !h.__v), h.__ && (h.__ = h.__e = null), v.__u &= -21);
	return r.__e = _, l;
}
function H(n, t, r, i, f) {
	var u, o, e, l, c, a, s, p, y, v = r.length, d = v, _ = 0, g = 0, k = n.__k = Array(f);
	for (u = 0; u < f; u++) null != (o = t[u]) && "boolean" != typeof o && "function" != typeof o ? ("object" != typeof o || o.constructor === String ? o = k[u] = m$1(null, o) : w(o) ? o = k[u] = m$1($, { children: o }) : o.constructor === h$1 && o.__b ? o = k[u] = m$1(o.type, o.props, o.key, o.ref, o.__v) : k[u] = o, l = u + _, o.__ = n, o.__b = n.__b + 1, e = null, ~(c = o.__i = A$1(o, r, l, d)) && (d--, (e = r[c]) && (e.__u |= 2)), e && e.__v ? (o.__u |= 16, c == l - 1 ? _-- : c == l + 1 ? _++ : c != l && (c > l ? _-- : _++, g = 1)) : (~c || (f > v ? _-- : f < v && _++), "function" != typeof o.type && (o.__u |= 4))) : k[u] = null;
	if (g) {
		for (a = [], s = [], u = 0; u < f; u++) if ((o = k[u]) && 16 & o.__u) {
			for (_ = 0, p = a.length; _ < p;) a[y = _ + p >> 1] < o.__i ? _ = y + 1 : p = y;
			a[_] = o.__i, s[u] = _ + 1;
		}
		for (_ = a.length; u--;) s[u] && (s[u] == _ ? _-- : k[u].__u |= 4);
	}
	if (d) for (u = 0; u < v; u++) !(e = r[u]) || 2 & e.__u || (e.__e == i && (i = S(e)), F$1(e, e));
	return i;
}
function I(n, t, r, i) {
	var f, u, o, e, l;
	if ("function" == typeof n.type) {
		if (n.props.__P) return t;
		if (f = n.__k) for (u = 0; u < f.length; u++) (o = f[u]) && (o.__ = n, t = I(o, t, r, !1));
		return t;
	}
	for (t && !t.parentNode && (t = S(n)) && !t.parentNode && (t = null), e = n.__e, l = t; l && 8 == l.nodeType;) l = l.nextSibling;
	for (e != l && (!i && r.moveBefore && e.parentNode ? r.moveBefore(e, t) : r.insertBefore(e, t || null)), t = e; (t = t && t.nextSibling) && 8 == t.nodeType && !t.data.startsWith("$s"););
	return t;
}
function A$1(n, t, r, i) {
	var f, u = n.key, o = n.type, e = t[r], l = e && !(2 & e.__u);
	if (null === e && null == u || l && u == e.key && o == e.type) return r;
	if (i > (l ? 1 : 0)) {
		for (f = r - 1; f >= 0; f--) if ((e = t[f]) && !(2 & e.__u) && u == e.key && o == e.type) return f;
		for (f = r + 1; f < t.length; f++) if ((e = t[f]) && !(2 & e.__u) && u == e.key && o == e.type) return f;
	}
	return -1;
}
function O$1(n, t, r) {
	r ??= "", "-" == t[0] ? n.setProperty(t, r) : n[t] = r;
}
function P$1(n, t, r, i, f) {
	var u, o;
	if ("style" == t) if ("string" == typeof r) n.style.cssText = r;
	else {
		if ("string" == typeof i && (n.style.cssText = i = ""), i) for (t in i) r && t in r || O$1(n.style, t);
		if (r) for (t in r) i && r[t] === i[t] || O$1(n.style, t, r[t]);
	}
	else if ("o" == t[0] && "n" == t[1]) "function" != typeof r && (r = null), (n.__e || (n.__e = {}))[t] = r, r && "function" == typeof i || (o = a$2[t] || (a$2[t] = T(t)), (n.__a || (n.__a = {}))[t] = c$1, u = t != (t = t.replace(l$1, "$1")), (t = t.slice(2))[0] < "a" && (t = t.toLowerCase()), r ? n.addEventListener(t, o, u) : n.removeEventListener(t, o, u));
	else {
		if ("http://www.w3.org/2000/svg" == f) t = t.replace(/xlink(H|:h)/, "h").replace(/sName$/, "s");
		else if ("width" != t && "height" != t && "href" != t && "list" != t && "form" != t && "tabIndex" != t && "download" != t && "rowSpan" != t && "colSpan" != t && "role" != t && "popover" != t && t in n) try {
			n[t] = null == r ? "" : r;
			return;
		} catch (n) {}
		if ("function" == typeof r) return;
		null == r || !1 === r && "-" != t[4] ? n.removeAttribute(t) : n.setAttribute(t, "popover" == t && 1 == r ? "" : r);
	}
}
function T(t) {
	return function(r) {
		var i = this.__e;
		if (i) {
			if (i = i[t], null == r[e$1]) r[e$1] = c$1++;
			else if (r[e$1] < this.__a[t]) return;
			return i(n.event ? n.event(r) : r);
		}
	};
}
function N(t, r, i, f, u, o, e, l, c, a) {
	var s, p, v, w, d, k, b, m, M, C, j, H, I, q, A, O, P, T, N = r.type;
	if (r.constructor !== h$1) return null;
	128 & i.__u && (c = 32 & i.__u, s = i.__c.__z) && (r.__u |= c, p = o = [], 8 == s.nodeType ? l = V(s, o) : o.push(s), l = o[0] || l), (s = n.__b) && s(r);
	n: if ("function" == typeof N) {
		v = e.length;
		try {
			if (m = r.props, M = (s = N.prototype) && s.render, C = (s = N.contextType) && f[s.__c], j = s ? C ? C.props.value : s.__ : f, (w = i.__c) ? (r.__c = w, 2 & w.__g && (w.__g |= 1)) : (M ? r.__c = w = new N(m, j) : (r.__c = w = new x$1(m, j), w.constructor = N, w.render = G), C && C.sub(w), w.state || (w.state = {}), w.__n = f, w.__g |= 8, w.__h = [], w.__k = []), M && (w.__s || (w.__s = w.state), N.getDerivedStateFromProps && (w.__s == w.state && (w.__s = _$1({}, w.__s)), _$1(w.__s, N.getDerivedStateFromProps(m, w.__s)))), d = w.props, k = w.state, w.__v = r, i.__c) {
				if (m !== d && M && !N.getDerivedStateFromProps && w.componentWillReceiveProps && w.componentWillReceiveProps(m, j), r.__v == i.__v && !(8 & w.__g) || !(4 & w.__g) && w.shouldComponentUpdate && !1 === w.shouldComponentUpdate(m, w.__s, j)) {
					r.__v != i.__v && (w.props = m, w.state = w.__s, w.__g &= -9), r.__e = i.__e, r.__k = i.__k, r.__k.some(function(n) {
						n && (n.__ = r);
					}), y$1.push.apply(w.__h, w.__k), w.__k = [], w.__h.length && e.push(w), l = S(i);
					break n;
				}
				w.componentWillUpdate && w.componentWillUpdate(m, w.__s, j), M && w.componentDidUpdate && w.__h.push(function() {
					w.componentDidUpdate(d, k, b);
				});
			} else M && !N.getDerivedStateFromProps && w.componentWillMount && w.componentWillMount(), M && w.componentDidMount && w.__h.push(w.componentDidMount);
			w.context = j, w.props = m, w.__P = t, w.__g &= -5, H = n.__r, I = M ? 1 : 25;
			do
				w.__g &= -9, H && H(r), s = w.render(w.props, w.state = w.__s, w.context);
			while (8 & w.__g && --I);
			M && (y$1.push.apply(w.__h, w.__k), w.__k = []), w.state = w.__s, w.getChildContext && (f = _$1({}, f, w.getChildContext())), M && i.__c && w.getSnapshotBeforeUpdate && (b = w.getSnapshotBeforeUpdate(d, k)), q = s && s.type === $ && null == s.key ? s.props.children : s, m.__P && (s = l, u = (t = m.__P).namespaceURI, c = o = null, i.props && i.props.__P != t && (i.__k.some(function(n) {
				n && F$1(n, n);
			}), i.__k = null), l = i.__k && S(i, 0)), l = L(t, q, r, i, f, u, o, e, l, c, a), m.__P && (r.__e = null, l = s), r.__u &= -161, p && p.some(g$1), w.__h.length && e.push(w), 1 & w.__g && (w.__g &= -4);
		} catch (t) {
			if (e.length = v, r.__v = null, c || o) if (t && t.then) {
				if (r.__u |= 128 | c, o) {
					for (~(P = o.indexOf(l || void 0)) || (P = o.length); (T = o[P - 1]) && 8 == T.nodeType;) P--;
					for (; P < o.length; P++) if (T = o[P]) if (o[P] = null, A) {
						if (T == O) break;
					} else {
						if (8 != T.nodeType) break;
						T.data.startsWith("$s") && (O = V(A = T));
					}
				}
				if (!A) {
					for (; l && 8 == l.nodeType && l.nextSibling;) l = l.nextSibling;
					A = l;
				}
				(s = V(A = r.__c.__z || (r.__c.__z = A))) ? (r.__e = A, l = s) : r.__e = l, l = l && l.nextSibling;
			} else o && o.some(g$1);
			else r.__e = i.__e;
			r.__k || (r.__k = i.__k || []), r.__k.some(function(n) {
				n && (n.__ = r);
			}), t && t.then || z$1(r), (s = i.__c) && s.__v != r && ((r.__c = s).__v = r), n.__e(t, r, i);
		}
	} else l = r.__e = D$1(i.__e, r, i, f, u, o, e, c, a, t);
	return (s = n.diffed) && s(r), l;
}
function V(n, t) {
	if (n && 8 == n.nodeType && n.data.startsWith("$s")) for (var r = 1; n = n.nextSibling;) {
		if (8 == n.nodeType) {
			if (n.data.startsWith("$s")) r++;
			else if (n.data.startsWith("/$s") && !--r) return n;
		}
		t && t.push(n);
	}
}
function z$1(n) {
	n && (n.__c && (n.__c.__g |= 4), n.__k && n.__k.some(z$1));
}
function B$1(t, r, i) {
	for (var f = 0; f < i.length;) E(i[f++], i[f++], i[f++]);
	n.__c && n.__c(r, t), t.some(function(r) {
		try {
			t = r.__h, r.__h = [], t.some(function(n) {
				n.call(r);
			});
		} catch (t) {
			n.__e(t, r.__v);
		}
	});
}
function D$1(t, r, i, f, u, o, e, l, c, a) {
	var s, h, y, w, _, k, b, m, M = i.props || p$1, $ = r.props, x = r.type;
	if ("svg" == x ? u = "http://www.w3.org/2000/svg" : "math" == x ? u = "http://www.w3.org/1998/Math/MathML" : u || (u = "http://www.w3.org/1999/xhtml"), o) {
		for (s = 0; s < o.length; s++) if ((_ = o[s]) && (x ? _.localName == x : 3 == _.nodeType)) {
			t = _, o[s] = null;
			break;
		}
	}
	if (!t) {
		if (m = a.ownerDocument || document, !x) return m.createTextNode($);
		t = m.createElementNS(u, x, $.is ? $ : a), l && (n.__m && n.__m(r, o), l = !1), o = null;
	}
	if (x) {
		if (a = "template" == x && t.content || t, o = "textarea" == x && null != $.defaultValue ? null : o && d$1.call(a.childNodes), !l && o) for (M = {}, s = 0; s < t.attributes.length; s++) M[(_ = t.attributes[s]).name] = _.value;
		for (s in M) _ = M[s], "dangerouslySetInnerHTML" == s ? y = _ : "children" == s || s in $ || "value" == s && "defaultValue" in $ || "checked" == s && "defaultChecked" in $ || P$1(t, s, null, _, u);
		for (s in $) _ = $[s], "children" == s ? w = _ : "dangerouslySetInnerHTML" == s ? h = _ : "value" == s ? k = _ : "checked" == s ? b = _ : l && "function" != typeof _ || M[s] === _ || P$1(t, s, _, M[s], u);
		h ? (l || y && (h.__html == y.__html || h.__html == t.innerHTML) || (t.innerHTML = h.__html), r.__k = []) : (y && (t.textContent = ""), ("foreignObject" == x || "http://www.w3.org/1998/Math/MathML" == u && v$1.test(x)) && (u = "http://www.w3.org/1999/xhtml"), L(a, w, r, i, f, u, o, e, o ? o[0] : i.__k && S(i, 0), l, c), o && o.some(g$1)), l && "textarea" != x || (s = "value", "progress" == x && null == k ? t.removeAttribute(s) : null == k || k === t[s] && ("progress" != x || k) || P$1(t, s, k, M[s], u), s = "checked", null != b && b != t[s] && P$1(t, s, b, M[s], u));
	} else M === $ || l && t.data == $ || (t.data = $);
	return t;
}
function E(t, r, i, f) {
	try {
		"function" == typeof t ? r ? r.__x = t(r) || 1 : f && (f = f.__c || f.__e) && (r = f.__x) && (f.__x = null, "function" == typeof r ? r() : t(null)) : t.current = r;
	} catch (t) {
		n.__e(t, i);
	}
}
function F$1(t, r, i) {
	var f, u, o, e;
	if (n.unmount && n.unmount(t), !(f = t.ref) || f.current && f.current != t.__e || E(f, null, r, t), f = t.__c) {
		if (f.componentWillUnmount) try {
			f.componentWillUnmount();
		} catch (t) {
			n.__e(t, r);
		}
		f.__P = f.__n = null;
	}
	if (f = t.__k) for (e = 0; e < f.length; e++) f[e] && F$1(f[e], r, "function" != typeof t.type || i && !t.props.__P);
	i || ((f = t.__c) && (f = f.__z) && (u = V(f, o = [])) && (f == t.__e && o.some(g$1), g$1(u), g$1(f)), g$1(t.__e)), t.__e = t.__c = t.__ = null;
}
function G(n, t, r) {
	return this.constructor(n, r);
}
function J(t, r) {
	var i, f, u, o;
	n.__ && n.__(t, r), 9 == r.nodeType && (r = r.documentElement), f = (i = t && 32 & t.__u) ? null : r.__k, r.__k = m$1($, { children: [t] }), u = [], o = [], N(r, r.__k, f || p$1, p$1, r.namespaceURI, f ? null : r.firstChild ? d$1.call(r.childNodes) : null, u, f ? f.__e : r.firstChild, i, o), B$1(u, r.__k, o), r.__k.props.children = null;
}
n = { __e: function(n, t, r, i) {
	for (var f, o, e; t = t.__;) if ((f = t.__c) && (t = f.__v) && !(1 & f.__g)) {
		f.__g |= 4;
		try {
			if ((e = (o = f.constructor) && o.getDerivedStateFromError) && f.setState(o.getDerivedStateFromError(n)), f.componentDidCatch && (f.componentDidCatch(n, i || {}), e = 1), e && 8 & f.__g) return void (f.__g |= 2);
		} catch (t) {
			n = t;
		}
	}
	throw u$1 = 0, n;
} }, t$1 = 0, x$1.prototype.setState = function(n, t) {
	var r = this.__s;
	r && r != this.state || (r = this.__s = _$1({}, this.state)), "function" == typeof n && (n = n(_$1({}, r), this.props)), n && (_$1(r, n), this.__v && (t && this.__k.push(t), C$1(this)));
}, x$1.prototype.forceUpdate = function(n) {
	this.__v && (this.__g |= 4, n && this.__h.push(n), C$1(this));
}, x$1.prototype.render = $, i$1 = [], u$1 = 0, o$2 = function(n, t) {
	return n.__v.__b - t.__v.__b;
}, e$1 = Symbol(), l$1 = /(PointerCapture)$|Capture$/i, c$1 = 0, a$2 = {};
// node_modules/preact/hooks/dist/hooks.mjs
var t;
var r;
var u;
var o$1 = Object.is;
var i = 0;
var f$1 = [];
var c = [];
var e = n;
var a$1 = e.__r;
var v = e.diffed;
var l = e.__c;
var h = e.unmount;
function m(n) {
	var u = t++;
	e.__h && e.__h(r, u, i || n), i = 0;
	var o = r.__H || (r.__H = {
		__: [],
		__h: []
	});
	return o.__[u] || (o.__[u] = {});
}
function s(n) {
	return i = 1, p(D, n);
}
function p(n, t, u) {
	var i, f = m(2);
	return f.t = n, f.__c || (f.__ = [u ? u(t) : D(void 0, t), function(n) {
		var t = (f.__N || f.__)[0], r = f.t(t, n);
		o$1(t, r) || (f.__N = [r, f.__[1]], f.__c.setState({}));
	}], f.__c = r, r.__f || (r.__f = !0, r.shouldComponentUpdate = (i = r.shouldComponentUpdate, function(n, t, r) {
		var u = this.__H;
		if (!u) return !0;
		var f = !1, c = this.props != n;
		if (u.__.some(function(n) {
			n.__N && (f = !0, o$1(n.__[0], n.__N[0]) || (c = !0));
		}), i) {
			var e = i.call(this, n, t, r);
			return f ? e || c : e;
		}
		return !f || c;
	}))), f.__;
}
function y(n, t) {
	var u = m(3);
	!e.__s && C(u.__H, t) && (u.__P = !0, u.__ = n, u.u = t, r.__H.__h.push(u));
}
function d(n, t) {
	var u = m(4);
	!e.__s && C(u.__H, t) && (u.__P = !1, u.__ = n, u.u = t, r.__h.push(u));
}
function _(n) {
	return i = 5, A(function() {
		return { current: n };
	}, []);
}
function A(n, t) {
	var r = m(7);
	return C(r.__H, t) && (r.__ = n(), r.__H = t), r.__;
}
function F(n, t) {
	return i = 8, A(function() {
		return n;
	}, t);
}
function x(n) {
	for (var t, r = [], u = function() {
		try {
			z(t);
		} catch (u) {
			n ? e.__e(u, { __: (t = t.__P) && t.__v }) : (t.__c = function() {
				throw u;
			}, r.push(t));
		}
	}; t = c.shift();) u();
	c = r;
}
function O() {
	var n;
	do
		for (x(1); n = f$1.shift();) {
			var t = n.__H;
			if (n.__P && t) try {
				t.__h.some(z), t.__h.some(B), t.__h = [];
			} catch (r) {
				t.__h = [], e.__e(r, n.__v);
			}
		}
	while (c.length);
}
e.__k = x, e.__r = function(n) {
	a$1 && a$1(n);
	var u = n.__c, o = u.__H;
	o && (r == u ? u.__h = [] : (o.__h.some(z), o.__h.some(B)), o.__h = [], o.__.some(function(n) {
		n.__N && (n.__ = n.__N), n.u = n.__N = void 0;
	})), r = u, t = 0;
}, e.diffed = function(n) {
	v && v(n);
	var t = n.__c;
	t && t.__H && (t.__H.__h.length && k(f$1.push(t)), t.__H.__.some(function(n) {
		n.u && (n.__H = n.u);
	})), r = null;
}, e.__c = function(n, t) {
	t.some(function(n) {
		try {
			n.__h.some(z), n.__h = n.__h.filter(function(n) {
				return !n.__ || B(n);
			});
		} catch (t) {
			n.__h = [function() {
				throw t;
			}];
		}
	}), l && l(n, t);
}, e.unmount = function(n) {
	h && h(n);
	var t, r, u = n.__c;
	u && u.__H && (u.__H.__.some(function(u) {
		try {
			if (u.__P && u.__c) {
				if (void 0 === r) {
					for (r = n.__; r && (!r.__c || !r.__c.__P);) r = r.__;
					r = r && r.__c;
				}
				u.__P = r, k(c.push(u));
			} else z(u);
		} catch (n) {
			t = n;
		}
	}), u.__H = void 0, t && e.__e(t, u.__v));
};
var P = "function" == typeof requestAnimationFrame;
function g(n) {
	var t = function() {
		clearTimeout(r), P && cancelAnimationFrame(u), setTimeout(n);
	}, r = setTimeout(t, 35), u = P && requestAnimationFrame(t);
}
function k(n) {
	1 != n && u == e.requestAnimationFrame || ((u = e.requestAnimationFrame) || g)(O);
}
function z(n) {
	var t = n.__c;
	"function" == typeof t && (n.__c = void 0, t());
}
function B(n) {
	n.__c = n.__();
}
function C(n, t) {
	return !n || n.length != t.length || t.some(function(t, r) {
		return !o$1(t, n[r]);
	});
}
function D(n, t) {
	return "function" == typeof t ? t(n) : t;
}
// src/core/keys.ts
var groups$1 = [];
var PAIR = 1200;
var first$1 = {
	key: "",
	at: 0
};
function activeKeys() {
	return groups$1;
}
function useKeys(title, keys) {
	const holder = useHolder(keys);
	y(() => {
		const group = {
			title,
			keys: () => holder.current
		};
		groups$1.push(group);
		return () => void groups$1.splice(groups$1.indexOf(group), 1);
	}, [title]);
}
function useHolder(value) {
	const ref = _(value);
	ref.current = value;
	return ref;
}
function typing(event) {
	const target = event.target;
	return target.isContentEditable || /^(INPUT|TEXTAREA|SELECT)$/.test(target.tagName);
}
function find$1(name) {
	for (let i = groups$1.length - 1; i >= 0; i -= 1) {
		const key = groups$1[i]?.keys().find((k) => k.key === name);
		if (key) return key;
	}
}
function listen() {
	document.addEventListener("keydown", (event) => {
		const mod = event.ctrlKey || event.metaKey;
		if (event.defaultPrevented || event.altKey || event.isComposing) return;
		if (document.querySelector("dialog[open]")) return;
		if (!mod && typing(event)) return;
		if (/^(Enter| )$/.test(event.key) && event.target.closest("a,button,summary")) return;
		const now = Date.now();
		const pair = now - first$1.at < PAIR ? find$1(`${first$1.key} ${event.key}`) : void 0;
		const key = pair ?? find$1(mod ? `mod+${event.key.toLowerCase()}` : event.key);
		first$1 = {
			key: pair || mod ? "" : event.key,
			at: now
		};
		if (!key) return;
		event.preventDefault();
		key.run(event);
	});
}
// src/core/url.ts
var BASE = "/ui";
var observers$2 = new Set();
function path() {
	return location.pathname.slice(3) || "/";
}
function param(name) {
	return new URLSearchParams(location.search).get(name) ?? "";
}
function href(...segments) {
	return `${BASE}/${segments.map(encodeURIComponent).join("/")}`;
}
function changed() {
	for (const observer of observers$2) observer();
}
function go(target) {
	const before = location.pathname;
	history.pushState(null, "", target);
	changed();
	if (location.pathname !== before) document.getElementById("main")?.focus({ preventScroll: true });
}
function setParams(values) {
	const params = new URLSearchParams(location.search);
	for (const [name, value] of Object.entries(values)) if (value) params.set(name, value);
	else params.delete(name);
	const query = params.toString();
	history.replaceState(null, "", location.pathname + (query ? `?${query}` : ""));
	changed();
}
function useUrl() {
	const [, setUrl] = s("");
	y(() => {
		const draw = () => setUrl(location.href);
		draw();
		observers$2.add(draw);
		return () => void observers$2.delete(draw);
	}, []);
	return path().split("/").filter(Boolean).map(decode);
}
function decode(segment) {
	try {
		return decodeURIComponent(segment);
	} catch {
		return segment;
	}
}
function followLinks() {
	addEventListener("popstate", changed);
	document.addEventListener("click", (event) => {
		const link = event.target.closest?.("a");
		const plain = event.button === 0 && !event.ctrlKey && !event.metaKey && !event.shiftKey && !event.altKey;
		if (!link || !plain || event.defaultPrevented || link.target || link.hasAttribute("download")) return;
		if (link.origin !== location.origin || !link.pathname.startsWith(`${BASE}/`) || link.pathname.startsWith(`${BASE}/terminal/`)) return;
		event.preventDefault();
		go(link.pathname + link.search);
	});
}
// src/core/errors.ts
function plainError(text) {
	return text.replace(/\brpc error: code = \w+ desc = /g, "").replace(/; the next attempt is possible in \d+ s/, "").replace(/^task: /, "");
}
var CAUSES = [
	[/\blookup ([^\s:]+)(?: on \S+)?: no such host/, (host) => `cannot find the host ${host}`],
	[/\bdial tcp ([^\s]+): connect: connection refused/, (address) => `${address} refuses connections`],
	[/\bdial tcp ([^\s]+): (?:connect: )?(?:i\/o timeout|connection timed out)/, (address) => `${address} does not answer`],
	[/^non-zero exit \((\d+)\)(.*)/s, (code, more) => `exit ${code}${more}`],
	[/^no suitable node \((.+)\)$/, (reason) => reason]
];
function shortError(error) {
	const text = plainError(error);
	for (const [pattern, words] of CAUSES) {
		const found = pattern.exec(text);
		if (found) return words(...found.slice(1));
	}
	return text;
}
// src/core/request.ts
var PAUSES$1 = [
	50,
	250,
	1e3
];
async function again(attempt, signal, isFinal) {
	for (let n = 0;; n += 1) try {
		return await attempt();
	} catch (error) {
		const pause = PAUSES$1[n];
		if (pause === void 0 || signal?.aborted || isFinal?.(error)) throw error;
		await new Promise((resolve) => setTimeout(resolve, pause));
	}
}
function request(path, init) {
	return (init.method ?? "GET") === "GET" ? again(() => fetch(path, init), init.signal) : fetch(path, init);
}
// src/core/clock.ts
var TOLERANCE = 2e3;
var skew = 0;
function synchronize(time) {
	const difference = Date.parse(time ?? "") - Date.now();
	if (Number.isNaN(difference)) return;
	if (Math.abs(difference - skew) > TOLERANCE) skew = Math.abs(difference) > TOLERANCE ? difference : 0;
}
function now() {
	return (Date.now() + skew) / 1e3;
}
// src/core/rows.ts
var TABLES = [
	"Services",
	"Tasks",
	"Nodes",
	"Networks",
	"Secrets",
	"Configs"
];
// src/core/summary.ts
var ORDER = {
	new: 1,
	pending: 2,
	assigned: 3,
	accepted: 4,
	preparing: 5,
	ready: 6,
	starting: 7,
	running: 8,
	complete: 9,
	shutdown: 10,
	failed: 11,
	rejected: 12,
	remove: 13,
	orphaned: 14
};
function ended(task) {
	return (ORDER[task.State] ?? 0) >= 9;
}
function wanted(task) {
	return (ORDER[task.Desired] ?? 0) <= 9 && task.Desired !== "remove";
}
function kindOf$1(task, node) {
	if (task.State === "orphaned" || node?.State === "down" && !ended(task)) return "lost";
	if (task.State === "failed" || task.State === "rejected") return "failed";
	if (task.State === "complete") return "done";
	if (ended(task)) return "off";
	if (task.State === "running") return wanted(task) ? "running" : "off";
	return (ORDER[task.State] ?? 0) <= 2 || task.State === "ready" ? "waiting" : "starting";
}
var PROBATION = 60;
function slotOf(task) {
	return task.Slot ? String(task.Slot) : task.Node ?? "";
}
function isOfEarlierRun(task, service) {
	return (task.Iteration ?? 0) < (service?.Iteration ?? 0);
}
function summarize(service, tasks, now) {
	const mode = service?.Mode ?? "replicated";
	const job = mode.endsWith("job");
	const out = {
		kind: "running",
		running: 0,
		target: 0,
		waiting: 0,
		reason: "",
		since: 0,
		failed: void 0,
		update: void 0,
		until: 1e400,
		failures: {
			count: 0,
			slots: 0,
			since: 0
		}
	};
	const serving = new Set();
	const slots = new Set();
	const failures = [];
	const update = service?.Update;
	const updating = /^(rollback_)?(updating|started|paused)$/.test(update?.State ?? "");
	let done = 0;
	let hasTasks = false;
	for (const task of tasks) {
		if (isOfEarlierRun(task, service)) continue;
		hasTasks = true;
		if (wanted(task)) slots.add(slotOf(task));
		if (task.State === "failed" || task.State === "rejected") failures.push(task);
		if (job ? task.State === "complete" : task.State === "running" && wanted(task)) {
			serving.add(slotOf(task));
			if (!task.Image && (task.Since ?? 0) >= (update?.Started ?? 0)) done += 1;
		} else if (wanted(task) && task.State === "pending") {
			out.waiting += 1;
			out.reason ||= task.Err ?? "";
			out.since = Math.min(out.since || 1e400, task.Created ?? task.Since ?? 0);
		}
	}
	out.running = serving.size;
	out.target = mode.startsWith("global") ? slots.size : service?.Replicas ?? 0;
	for (const task of failures) if (!serving.has(slotOf(task)) && (task.Since ?? 0) >= (out.failed?.Since ?? 0)) out.failed = task;
	const last = failures.reduce((a, b) => (b.Since ?? 0) > (a?.Since ?? 0) ? b : a, void 0);
	const until = (last?.Since ?? 0) + PROBATION;
	if (failures.length > 1 && !out.failed && until > now && !job) {
		out.failed = last;
		out.until = until;
	}
	const recent = failures.filter((t) => (t.Since ?? 0) + PROBATION > now);
	out.failures = {
		count: recent.length,
		slots: new Set(recent.map(slotOf)).size,
		since: Math.min(...recent.map((t) => t.Since ?? 0))
	};
	if (updating && update) {
		const state = update.State ?? "";
		out.update = {
			done,
			back: state.startsWith("rollback"),
			paused: state.endsWith("paused"),
			message: update.Message ?? ""
		};
	}
	if (job && !hasTasks) out.target = 0;
	out.kind = condition(out, job);
	return out;
}
function condition(s, job) {
	if (s.running >= s.target && !s.update?.paused && s.until === 1e400) return s.target === 0 ? "off" : job ? "done" : "running";
	if (s.failed || s.update?.paused) return "failed";
	return s.waiting > 0 ? "waiting" : "starting";
}
var SEVERITY = [
	"failed",
	"lost",
	"waiting",
	"starting",
	"running",
	"done",
	"off"
];
var WORDS = {
	running: "running",
	starting: "starting",
	waiting: "waiting",
	failed: "failed",
	lost: "lost",
	done: "complete",
	off: "stopped"
};
function bad(kind) {
	return kind === "failed" || kind === "waiting" || kind === "lost";
}
function trouble(s) {
	if (!bad(s.kind)) return "";
	return s.update?.paused ? `update paused: ${s.update.message}` : shortError(s.failed?.Err || s.reason);
}
function taskName(task, service, node) {
	return `${service?.Name ?? task.Service ?? "?"}.${task.Slot || node?.Name || (task.Node ?? task.ID).slice(0, 12)}`;
}
// src/core/store.ts
var SAMPLES = 18;
var Store = class {
	Services = new Map();
	Tasks = new Map();
	Nodes = new Map();
	Networks = new Map();
	Secrets = new Map();
	Configs = new Map();
	swarm;
	managers;
	connection = { state: "loading" };
	index = 0;
	taskLoad = new Map();
	nodeLoad = new Map();
	history = new Map();
	#byService = new Map();
	#byNode = new Map();
	#summaries = new Map();
	#versions = new Map();
	#observers = new Set();
	observe(observer) {
		this.#observers.add(observer);
		return () => this.#observers.delete(observer);
	}
	version(parts) {
		return parts.reduce((sum, part) => sum + (this.#versions.get(part) ?? 0), 0);
	}
	get manages() {
		return this.swarm?.State === "active" && this.swarm.Role !== "worker";
	}
	load(all) {
		for (const table of TABLES) {
			const rows = all[table] ?? [];
			const kept = new Set(rows.map((row) => row.ID));
			for (const id of [...this[table].keys()]) if (!kept.has(id)) this.#remove(table, id);
			for (const row of rows) this.#put(table, row);
			this.#touch(table);
		}
		synchronize(all.Time);
		this.swarm = all.Swarm;
		this.index = all.Index;
		if (!this.manages) this.managers = void 0;
		this.#touch("Connection");
		this.#notify();
	}
	apply(change) {
		for (const table of TABLES) {
			const set = change.Set?.[table];
			const gone = change.Gone?.[table];
			for (const row of set ?? []) this.#put(table, row);
			for (const id of gone ?? []) this.#remove(table, id);
			if (set?.length || gone?.length) this.#touch(table);
		}
		synchronize(change.Time);
		if (change.Index !== void 0) this.index = change.Index;
		if (change.Managers) {
			this.managers = change.Managers;
			this.#touch("Managers");
		}
		if (change.Load) this.#setLoad(change.Load);
		this.#notify();
	}
	connect(connection) {
		this.connection = connection;
		this.#touch("Connection");
		this.#notify();
	}
	tasksOf(service) {
		return this.#byService.get(service) ?? NO_TASKS;
	}
	tasksOn(node) {
		return this.#byNode.get(node) ?? NO_TASKS;
	}
	summary(id) {
		let found = this.#summaries.get(id);
		if (!found || found.until < now()) {
			found = summarize(this.Services.get(id), this.tasksOf(id).values(), now());
			this.#summaries.set(id, found);
		}
		return found;
	}
	usage(service) {
		let sum;
		for (const id of this.tasksOf(service).keys()) {
			const load = this.taskLoad.get(id);
			if (load) sum = [(sum?.[0] ?? 0) + load[0], (sum?.[1] ?? 0) + load[1]];
		}
		return sum;
	}
	#put(table, row) {
		if (table === "Tasks") {
			const task = row;
			const old = this.Tasks.get(task.ID);
			if (old) this.#unlink(old);
			link(this.#byService, task.Service, task);
			link(this.#byNode, task.Node, task);
			this.#summaries.delete(task.Service ?? "");
		}
		if (table === "Services") this.#summaries.delete(row.ID);
		this[table].set(row.ID, row);
	}
	#remove(table, id) {
		if (table === "Tasks") {
			const old = this.Tasks.get(id);
			if (old) this.#unlink(old);
			this.taskLoad.delete(id);
		}
		if (table === "Services") {
			this.#summaries.delete(id);
			this.history.delete(id);
		}
		if (table === "Nodes") this.nodeLoad.delete(id);
		this[table].delete(id);
	}
	#unlink(task) {
		unlink(this.#byService, task.Service, task.ID);
		unlink(this.#byNode, task.Node, task.ID);
		this.#summaries.delete(task.Service ?? "");
	}
	#setLoad(load) {
		replace(this.taskLoad, load.Tasks);
		replace(this.nodeLoad, load.Nodes);
		for (const id of this.Services.keys()) {
			const usage = this.usage(id);
			if (!usage) continue;
			const samples = this.history.get(id) ?? [];
			samples.push(usage[0]);
			if (samples.length > SAMPLES) samples.shift();
			this.history.set(id, samples);
		}
		this.#touch("Load");
	}
	#touch(part) {
		this.#versions.set(part, (this.#versions.get(part) ?? 0) + 1);
	}
	#notify() {
		for (const observer of this.#observers) observer();
	}
};
var NO_TASKS = new Map();
function link(index, key, task) {
	if (!key) return;
	const tasks = index.get(key);
	if (tasks) tasks.set(task.ID, task);
	else index.set(key, new Map([[task.ID, task]]));
}
function unlink(index, key, id) {
	const tasks = key ? index.get(key) : void 0;
	tasks?.delete(id);
	if (key && tasks?.size === 0) index.delete(key);
}
function replace(map, values) {
	if (!values) return;
	map.clear();
	for (const [key, value] of Object.entries(values)) map.set(key, value);
}
var store = new Store();
// src/core/session.ts
var STORED = "skep.key";
var session;
var observers$1 = new Set();
function pageKey() {
	return session?.Key ?? localStorage.getItem(STORED) ?? "";
}
function currentSession() {
	return session;
}
function isAdmin() {
	return session?.Role === "admin";
}
function mayChange() {
	return isAdmin() && store.managers?.Quorum !== false;
}
function observeSession(observer) {
	observers$1.add(observer);
	return () => observers$1.delete(observer);
}
function set$1(next) {
	session = next;
	if (next) localStorage.setItem(STORED, next.Key);
	else localStorage.removeItem(STORED);
	for (const observer of observers$1) observer();
}
var NO_SESSION = "no session";
var UNREACHABLE = "unreachable";
function takeKey() {
	const key = new URLSearchParams(location.hash.slice(1)).get("k") ?? "";
	if (key) history.replaceState(null, "", location.pathname + location.search);
	return key;
}
async function ask(init) {
	let response;
	try {
		response = await again(() => fetch("/ui/session", init));
	} catch {
		return UNREACHABLE;
	}
	const body = await response.json().catch(() => ({}));
	if (response.ok) set$1(body);
	return response.ok ? "" : body.message ?? `${response.status} ${response.statusText}`;
}
async function resume() {
	const key = localStorage.getItem(STORED);
	if (!key) return NO_SESSION;
	const error = await ask({ headers: { "X-Skep-Key": key } });
	if (error && error !== "unreachable") set$1(void 0);
	return error;
}
async function begin() {
	const key = takeKey();
	if (!key) return resume();
	const refused = await ask({
		method: "POST",
		headers: { "Content-Type": "application/json" },
		body: JSON.stringify({ Key: key })
	});
	if (refused && !session) await resume();
	return refused;
}
function observeLinks(opened) {
	const changed = () => {
		if (new URLSearchParams(location.hash.slice(1)).has("k")) opened();
	};
	addEventListener("hashchange", changed);
	return () => removeEventListener("hashchange", changed);
}
function lost(key) {
	if (session?.Key !== key) return;
	if (localStorage.getItem(STORED) !== session.Key) resume();
	else set$1(void 0);
}
async function end() {
	await fetch("/ui/session", {
		method: "DELETE",
		headers: { "X-Skep-Key": pageKey() }
	});
	set$1(void 0);
}
// src/core/api.ts
var ApiError = class extends Error {
	status;
	constructor(status, message) {
		super(message);
		this.status = status;
	}
};
async function send$1(method, path, body, signal) {
	const key = pageKey();
	const headers = { "X-Skep-Key": key };
	if (body !== void 0) headers["Content-Type"] = "application/json";
	let response;
	try {
		const init = {
			method,
			headers
		};
		if (body !== void 0) init.body = JSON.stringify(body);
		if (signal) init.signal = signal;
		response = await request(path, init);
	} catch (error) {
		if (signal?.aborted) throw error;
		throw new ApiError(0, "The connection to Skep failed. If you opened this page with “skep ui”, check that the command still runs.");
	}
	if (response.ok) return response;
	const text = await response.text();
	if (response.status === 401) lost(key);
	let message = text.trim();
	try {
		message = JSON.parse(text).message ?? message;
	} catch {}
	throw new ApiError(response.status, plainError(message) || `${response.status} ${response.statusText}`);
}
async function call(method, path, body, signal) {
	const text = await (await send$1(method, path, body, signal)).text();
	return text ? JSON.parse(text) : void 0;
}
function get(path, signal) {
	return call("GET", path, void 0, signal);
}
async function stream(path, onLine, signal) {
	const reader = (await send$1("GET", path, void 0, signal)).body?.getReader();
	const split = lines(onLine);
	for (;;) {
		const part = await reader?.read();
		if (!part || part.done) return;
		split(part.value);
	}
}
function lines(onLine) {
	const decoder = new TextDecoder();
	let rest = "";
	return (bytes) => {
		const parts = (rest + decoder.decode(bytes, { stream: true })).split("\n");
		rest = parts.pop() ?? "";
		for (const part of parts) if (part.trim()) onLine(JSON.parse(part));
	};
}
function socket(path) {
	const url = new URL(path, location.href);
	url.protocol = url.protocol === "https:" ? "wss:" : "ws:";
	const ws = new WebSocket(url, ["skep", `skep.key.${pageKey()}`]);
	ws.binaryType = "arraybuffer";
	return ws;
}
function lineSocket(path, onLine) {
	const ws = socket(path);
	const split = lines(onLine);
	const encoder = new TextEncoder();
	ws.addEventListener("message", (event) => split(typeof event.data === "string" ? encoder.encode(event.data) : event.data));
	return ws;
}
// src/core/format.ts
var SIZES = [
	"B",
	"KiB",
	"MiB",
	"GiB",
	"TiB",
	"PiB"
];
function bytes(value) {
	let unit = 0;
	let rest = value;
	while (rest >= 1e3 && unit < SIZES.length - 1) {
		rest /= 1024;
		unit += 1;
	}
	return `${rest < 10 && unit > 0 ? rest.toFixed(1) : Math.round(rest)} ${SIZES[unit]}`;
}
function percent(cores) {
	const value = cores * 100;
	return `${value > 0 && value < 1 ? "<1" : Math.round(value)}%`;
}
var STEPS = [
	[
		60,
		1,
		"s"
	],
	[
		3600,
		60,
		"min"
	],
	[
		86400,
		3600,
		"h"
	],
	[
		5184e3,
		86400,
		"days"
	],
	[
		63072e3,
		2630016,
		"months"
	],
	[
		1e400,
		31557600,
		"years"
	]
];
function duration(seconds) {
	const whole = Math.max(0, seconds);
	const [, size, unit] = STEPS.find(([limit]) => whole < limit) ?? [
		0,
		1,
		"s"
	];
	const value = Math.floor(whole / size);
	return `${value} ${value === 1 ? unit.replace(/s$/, "") || "s" : unit}`;
}
function seconds(time) {
	return typeof time === "number" ? time : Date.parse(time ?? "") / 1e3 || 0;
}
var MOMENT = new Intl.DateTimeFormat("en-GB", {
	day: "numeric",
	month: "short",
	year: "numeric",
	hour: "2-digit",
	minute: "2-digit",
	second: "2-digit"
});
function moment(seconds) {
	return MOMENT.format(seconds * 1e3);
}
function count(n, noun, plural = `${noun}s`) {
	return `${n.toLocaleString("en")} ${n === 1 ? noun : plural}`;
}
function short(id) {
	return id.replace(/^sha256:/, "").slice(0, 12);
}
// node_modules/preact/jsx-runtime/dist/jsxRuntime.mjs
var f = Symbol.for("pv");
var o = 0;
function a(t, e, n$1, u, a, i) {
	e || (e = {});
	var c, l, p = e;
	if ("ref" in p && "function" != typeof t) for (l in p = {}, e) "ref" == l ? c = e[l] : p[l] = e[l];
	var s = {
		type: t,
		props: p,
		key: n$1,
		ref: c,
		__k: null,
		__: null,
		__b: 0,
		__e: null,
		__c: null,
		constructor: f,
		__v: --o,
		__i: -1,
		__u: 0
	};
	return (a || i) && (s.__source = a, s.__self = i), n.vnode && n.vnode(s), s;
}
// src/parts/ago.tsx
var observers = new Set();
var timer$1 = 0;
function useNow() {
	const [now$1, setNow] = s(now);
	y(() => {
		const tick = () => setNow(now());
		observers.add(tick);
		timer$1 ||= window.setInterval(() => {
			if (!document.hidden) for (const observer of observers) observer();
		}, 1e3);
		return () => {
			observers.delete(tick);
			if (observers.size > 0) return;
			clearInterval(timer$1);
			timer$1 = 0;
		};
	}, []);
	return now$1;
}
function Ago({ time, ago = true }) {
	const now = useNow();
	const at = seconds(time);
	if (!at) return a("span", {
		class: "faint",
		children: "–"
	});
	const age = now - at;
	return a("time", {
		dateTime: new Date(at * 1e3).toISOString(),
		title: moment(at),
		children: ago && age < 5 ? "now" : duration(age) + (ago ? " ago" : "")
	});
}
// src/parts/copy.tsx
var CONFIRM = 1500;
async function copyText(text) {
	try {
		await navigator.clipboard.writeText(text);
	} catch {
		const field = document.createElement("textarea");
		field.value = text;
		(document.querySelector("dialog[open]") ?? document.body).append(field);
		field.select();
		document.execCommand("copy");
		field.remove();
	}
}
function Copy({ text }) {
	const [done, setDone] = s(false);
	const copy = async () => {
		await copyText(text);
		setDone(true);
		setTimeout(() => setDone(false), CONFIRM);
	};
	return a("div", {
		class: "command",
		children: [a("code", { children: text }), a("button", {
			type: "button",
			onClick: copy,
			"aria-label": `Copy ${text}`,
			children: done ? "copied" : "copy"
		})]
	});
}
// src/parts/toast.tsx
var STAY = 5e3;
var STAY_ACTION = 3e4;
var messages = [];
var redraw$1 = () => {};
function remove$1(message) {
	messages = messages.filter((m) => m !== message);
	redraw$1();
}
function toast(text, options = {}) {
	const message = {
		text,
		bad: options.bad ?? false,
		action: options.action
	};
	messages = [...messages, message].slice(-3);
	redraw$1();
	setTimeout(() => remove$1(message), message.action ? STAY_ACTION : STAY);
}
function Toasts() {
	const [, draw] = s(0);
	y(() => {
		redraw$1 = () => draw((n) => n + 1);
	}, []);
	return a("div", {
		class: "toasts",
		role: "status",
		"aria-live": "polite",
		children: messages.map((m) => a("div", {
			class: m.bad ? "toast bad" : "toast",
			children: [
				a("span", { children: m.text }),
				m.action && a("button", {
					type: "button",
					onClick: () => {
						remove$1(m);
						m.action?.run();
					},
					children: m.action.label
				}),
				a("button", {
					type: "button",
					class: "icon",
					"aria-label": "Dismiss",
					onClick: () => remove$1(m),
					children: "×"
				})
			]
		}, m))
	});
}
// src/parts/dialog.tsx
var open$2;
var redraw = () => {};
function openDialog(name, content) {
	open$2 = {
		name,
		content
	};
	redraw();
}
function closeDialog() {
	open$2 = void 0;
	redraw();
}
function Dialogs() {
	const [, draw] = s(0);
	const element = _(null);
	d(() => {
		redraw = () => draw((n) => n + 1);
	}, []);
	d(() => {
		const dialog = element.current;
		if (open$2 && dialog && !dialog.open) {
			dialog.showModal();
			dialog.querySelector("[data-first]")?.focus();
		}
		if (!open$2 && dialog?.open) dialog.close();
	});
	return a("dialog", {
		ref: element,
		"aria-label": open$2?.name,
		onClose: () => element.current?.open || closeDialog(),
		onMouseDown: (event) => event.target === element.current && closeDialog(),
		children: open$2 && a("div", {
			class: "sheet",
			children: open$2.content(closeDialog)
		})
	});
}
function first(element) {
	if (!element) return;
	element.dataset["first"] = "";
	const dialog = element.closest("dialog");
	if (dialog?.open && dialog.querySelector("[data-first]") === element) element.focus();
}
function confirmAction(action) {
	openDialog(action.title, (close) => a(Confirm, {
		...action,
		close
	}));
}
function Confirm(props) {
	const [busy, setBusy] = s(false);
	const [error, setError] = s("");
	const [name, setName] = s("");
	const form = _(null);
	const ready = !busy && !props.disabled && (!props.typed || name === props.typed);
	const submit = async (event) => {
		event.preventDefault();
		if (!ready) return;
		setBusy(true);
		setError("");
		try {
			await props.run();
			if (form.current) props.close();
		} catch (cause) {
			const text = cause instanceof Error ? cause.message : String(cause);
			if (!form.current && props.outlasts) toast(text, { bad: true });
			setError(text);
			setBusy(false);
		}
	};
	return a("form", {
		ref: form,
		onSubmit: submit,
		children: [
			a("h2", { children: props.title }),
			props.children,
			props.typed && a("label", {
				class: "field",
				children: [a("span", { children: [
					"Type ",
					a("b", { children: props.typed }),
					" to confirm"
				] }), a("input", {
					value: name,
					onInput: (e) => setName(e.currentTarget.value),
					ref: first,
					autocomplete: "off",
					spellcheck: false
				})]
			}),
			props.command && a(Copy, { text: props.command }),
			error && a("p", {
				class: "error",
				role: "alert",
				children: error
			}),
			a("div", {
				class: "buttons",
				children: [a("button", {
					type: "button",
					onClick: props.close,
					children: busy ? "Close" : "Cancel"
				}), a("button", {
					type: "submit",
					class: props.danger ? "main danger" : "main",
					disabled: !ready,
					ref: first,
					children: busy ? "Working…" : props.label
				})]
			})
		]
	});
}
// src/actions/access.tsx
var HOUR = 3600;
var TIMES = [
	[1, "1 hour"],
	[8, "8 hours"],
	[24, "1 day"],
	[168, "7 days"]
];
function openAccess() {
	openDialog("Access for a team", (close) => a(Team, { close }));
}
function Team({ close }) {
	const [all, setAll] = s([]);
	const [link, setLink] = s();
	const [error, setError] = s("");
	const load = () => get("/skep/v1/ui/sessions").then(setAll);
	const attempt = (work) => work.then(() => setError(""), (cause) => setError(String(cause.message ?? cause)));
	y(() => void attempt(load()), []);
	const create = (role, hours) => attempt(call("POST", "/skep/v1/ui/links", {
		Role: role,
		Lifetime: hours * HOUR * 1e9
	}).then((next) => {
		setLink(next);
		return load();
	}));
	return a($, { children: [
		a("h2", { children: "Access for a team" }),
		a(NewLink, { create }),
		link && a("div", {
			class: "d-forecast",
			role: "status",
			children: [
				a("p", { children: "This link works once, in one browser:" }),
				a(Copy, { text: link.Url }),
				link.Fingerprint && a("p", {
					class: "soft d-break",
					children: ["The browser will warn about the manager's own certificate. Its SHA-256 fingerprint is ", link.Fingerprint]
				})
			]
		}),
		error && a("p", {
			class: "error",
			role: "alert",
			children: error
		}),
		a("ul", {
			class: "d-access",
			"aria-label": "Links and sessions",
			children: all.map((a$4) => a("li", { children: [
				a("b", { children: a$4.Role }),
				a("span", {
					class: "soft",
					children: a$4.OpenedAt ? a($, { children: [
						a$4.Address,
						", since ",
						a(Ago, {
							time: a$4.OpenedAt,
							ago: false
						})
					] }) : "link, not used yet"
				}),
				a("span", { class: "space" }),
				a("button", {
					type: "button",
					"aria-label": `${a$4.OpenedAt ? "End session" : "Remove link"} ${a$4.ID}`,
					onClick: () => attempt(call("DELETE", `/skep/v1/ui/sessions/${a$4.ID}`).then(load)),
					children: a$4.OpenedAt ? "End" : "Remove"
				})
			] }, a$4.ID))
		}),
		a("div", {
			class: "buttons",
			children: a("button", {
				type: "button",
				onClick: close,
				children: "Close"
			})
		})
	] });
}
function NewLink({ create }) {
	const [role, setRole] = s("viewer");
	const [hours, setHours] = s(8);
	return a($, { children: [a("div", {
		class: "d-compare",
		children: [
			a("select", {
				"aria-label": "Rights",
				value: role,
				onChange: (e) => setRole(e.currentTarget.value),
				children: [a("option", {
					value: "viewer",
					children: "Read only"
				}), a("option", {
					value: "admin",
					children: "Everything"
				})]
			}),
			a("select", {
				"aria-label": "Duration",
				value: String(hours),
				onChange: (e) => setHours(Number(e.currentTarget.value)),
				children: TIMES.map(([value, label]) => a("option", {
					value,
					children: label
				}, value))
			}),
			a("button", {
				type: "button",
				class: "main",
				onClick: () => create(role, hours),
				children: "Create a link"
			})
		]
	}), a(Copy, { text: `skep ui link --role ${role} --for ${hours}h` })] });
}
// src/core/draw.ts
var waiting = new Set();
var frame$1 = 0;
function flush() {
	frame$1 = 0;
	const calls = [...waiting];
	waiting.clear();
	for (const call of calls) call();
}
function nextFrame(draw) {
	waiting.add(draw);
	frame$1 ||= requestAnimationFrame(flush);
}
function useStore(...parts) {
	const [version, setVersion] = s(() => store.version(parts));
	y(() => {
		const draw = () => setVersion(store.version(parts));
		draw();
		const end = store.observe(() => nextFrame(draw));
		return () => {
			end();
			waiting.delete(draw);
		};
	}, [parts.join()]);
	return version;
}
function useThrottled(compute, version, inputs, pause = 400) {
	const [cache] = s(() => ({
		version: -1,
		at: 0,
		inputs: void 0,
		timer: 0
	}));
	const [, again] = s(0);
	y(() => () => clearTimeout(cache.timer), []);
	const old = cache.inputs;
	const same = old?.length === inputs.length && inputs.every((input, i) => Object.is(input, old[i]));
	const now = performance.now();
	if (!same || cache.version !== version && now - cache.at >= pause) Object.assign(cache, {
		value: compute(),
		version,
		at: now,
		inputs
	});
	else if (cache.version !== version && !cache.timer) cache.timer = window.setTimeout(() => {
		cache.timer = 0;
		again((n) => n + 1);
	}, pause - (now - cache.at));
	return cache.value;
}
// src/core/problems.ts
var PATIENCE = 3;
function problems(store, now) {
	const found = [];
	const slots = new Map();
	for (const node of store.Nodes.values()) {
		const text = nodeProblem(store, node, now, slots);
		if (text) found.push({
			kind: "lost",
			subject: { node },
			text
		});
	}
	const waiting = [];
	for (const service of store.Services.values()) {
		const problem = serviceProblem(service, store.summary(service.ID), now);
		if (problem) (problem.kind === "failed" ? found : waiting).push(problem);
	}
	return [...found, ...waiting];
}
function serviceProblem(service, s, now) {
	if (s.kind === "failed") {
		const text = s.update?.paused ? `the update is paused: ${plainError(s.update.message)}` : `${failing(s)}: ${shortError(s.failed?.Err || s.failed?.State || "")}`;
		return {
			kind: "failed",
			subject: { service },
			text
		};
	}
	if (s.kind !== "waiting" || now - s.since <= PATIENCE) return void 0;
	const text = `${of(s.waiting, s.target)} ${s.waiting === 1 ? "has" : "have"} waited for ${duration(now - s.since)}${s.reason ? `: ${plainError(s.reason)}` : ""}`;
	return {
		kind: "waiting",
		subject: { service },
		text
	};
}
function onlyNode(store, service) {
	const running = [...store.tasksOf(service.ID).values()].filter((t) => t.State === "running" && wanted(t));
	const node = store.Nodes.get(running[0]?.Node ?? "");
	if ((service.Mode ?? "replicated") !== "replicated" || running.length < 2 || !node || running.some((t) => t.Node !== node.ID)) return void 0;
	return [...store.Nodes.values()].some((n) => n !== node && n.State === "ready" && n.Availability === "active") ? {
		node,
		tasks: running.length
	} : void 0;
}
function failing(s) {
	const missing = s.target - s.running;
	const slots = Math.min(Math.max(missing, s.failures.slots, 1), Math.max(s.target, 1));
	return `${of(slots, s.target)} ${slots === 1 ? "fails" : "fail"}${missing > 0 ? "" : " again and again"}`;
}
function of(some, all) {
	return some === all ? all === 1 ? "its task" : `all ${all} tasks` : `${some} of ${count(all, "task")}`;
}
function nodeProblem(store, node, now, slots) {
	const age = duration(now - (node.Since ?? now));
	if (node.State === "ready" || !node.State) {
		const largest = node.DiskWarning ? ` (${node.DiskWarning})` : "";
		if (node.FullDisk) return `has a full disk${largest}`;
		if (node.Role === "manager" && !node.Reachable) return "cannot be reached by the other managers";
		return [largest && `has an almost full disk${largest}`, node.Warning && `reports: ${node.Warning}`].filter(Boolean).join("; ");
	}
	if (node.State === "unknown") return `has not reported its state for ${age}`;
	const moved = [...store.tasksOn(node.ID).values()].filter((t) => !wanted(t) && t.Slot && runningSlots(store, t.Service ?? "", slots).has(t.Slot)).length;
	const rest = moved > 0 ? `; ${count(moved, "task")} now ${moved === 1 ? "runs" : "run"} on other nodes` : "";
	return node.State === "disconnected" ? `has left the swarm ${age} ago${rest}` : `has not answered for ${age}${rest}`;
}
function runningSlots(store, service, known) {
	const slots = known.get(service) ?? new Set([...store.tasksOf(service).values()].filter((t) => t.State === "running" && wanted(t)).map((t) => t.Slot));
	known.set(service, slots);
	return slots;
}
// src/parts/first.tsx
function FirstService() {
	return a($, { children: [
		a("h1", { children: "No services yet" }),
		a("p", { children: "A service runs a container on one or more nodes. Create one with:" }),
		a(Copy, { text: "skep service create --name web --replicas 3 --publish 8080:80 nginx" })
	] });
}
// \0vite/preload-helper.js
var scriptRel = (function detectScriptRel() {
	const relList = typeof document !== "undefined" && document.createElement("link").relList;
	return relList && relList.supports && relList.supports("modulepreload") ? "modulepreload" : "preload";
})();
var assetsURL = function(dep) {
	return "/ui/" + dep;
};
var seen = {};
var failedCssLinks = {};
var isCssPreloadUrl = function isCssPreloadUrl(url) {
	return url.pathname.endsWith(".css");
};
var preloadOnce = function preloadOnce(seen, href, preload) {
	if (href in seen) return seen[href];
	const promise = preload();
	if (!promise) {
		seen[href] = void 0;
		return;
	}
	const preloadPromise = promise.then(() => {
		seen[href] = void 0;
	}, (err) => {
		delete seen[href];
		throw err;
	});
	seen[href] = preloadPromise;
	return preloadPromise;
};
var __vitePreload = function preload(baseModule, deps, importerUrl) {
	let promise = Promise.resolve();
	if (deps && deps.length > 0) {
		let preloadedHrefs;
		const cspNonceMeta = document.querySelector("meta[property=csp-nonce]");
		const cspNonce = cspNonceMeta?.nonce || cspNonceMeta?.getAttribute("nonce");
		function allSettled(promises) {
			return Promise.all(promises.map((p) => Promise.resolve(p).then((value) => ({
				status: "fulfilled",
				value
			}), (reason) => ({
				status: "rejected",
				reason
			}))));
		}
		function importMetaResolve(specifier) {
			if (import.meta.resolve) return new URL(import.meta.resolve(specifier));
			return new URL(specifier, import.meta.url);
		}
		promise = allSettled(deps.map((depString) => {
			depString = assetsURL(depString, importerUrl);
			const dep = importMetaResolve(depString);
			const isCss = isCssPreloadUrl(dep);
			return preloadOnce(seen, dep.href, () => {
				if (preloadedHrefs === void 0) {
					preloadedHrefs = {
						all: new Set(),
						styles: new Set()
					};
					const links = document.getElementsByTagName("link");
					for (let i = links.length - 1; i >= 0; i--) {
						const link = links[i];
						preloadedHrefs.all.add(link.href);
						if (link.rel === "stylesheet") preloadedHrefs.styles.add(link.href);
					}
				}
				const preloadedHrefSet = isCss ? preloadedHrefs.styles : preloadedHrefs.all;
				const failedCssLink = isCss ? failedCssLinks[dep.href] : void 0;
				if (!failedCssLink && preloadedHrefSet.has(dep.href)) return;
				const link = document.createElement("link");
				link.rel = isCss ? "stylesheet" : scriptRel;
				if (!isCss) link.as = "script";
				link.crossOrigin = "";
				link.href = dep.href;
				if (cspNonce) link.setAttribute("nonce", cspNonce);
				if (failedCssLink) delete failedCssLinks[dep.href];
				if (failedCssLink?.isConnected) failedCssLink.replaceWith(link);
				else document.head.appendChild(link);
				if (isCss) return new Promise((res, rej) => {
					const handleSettle = (e) => {
						link.removeEventListener("load", handleSettle);
						link.removeEventListener("error", handleSettle);
						if (e.type === "error") {
							failedCssLinks[dep.href] = link;
							rej(new Error(`Unable to preload CSS for ${dep}`));
						} else res(e);
					};
					link.addEventListener("load", handleSettle);
					link.addEventListener("error", handleSettle);
				});
			});
		}).filter((p) => p !== void 0));
	}
	function handlePreloadError(err) {
		const e = new Event("vite:preloadError", { cancelable: true });
		e.payload = err;
		window.dispatchEvent(e);
		if (!e.defaultPrevented) throw err;
	}
	return promise.then((res) => {
		for (const item of res || []) {
			if (item.status !== "rejected") continue;
			handlePreloadError(item.reason);
		}
		return baseModule().catch(handlePreloadError);
	});
};
// src/parts/later.tsx
var details$1 = () => again(() => __vitePreload(() => import("./details.js").then((n) => n.t), []));
function later$1(load, pick, small = false) {
	let loaded;
	return (props) => {
		const [, draw] = s(0);
		const [error, setError] = s("");
		y(() => {
			if (loaded) return;
			load().then((module) => {
				loaded = pick(module);
				draw((n) => n + 1);
			}, (cause) => setError(String(cause)));
		}, []);
		const Found = loaded;
		if (Found) return a(Found, { ...props });
		if (small) return null;
		return error ? a("div", {
			class: "empty",
			children: [a("h1", { children: "This part could not be loaded" }), a("p", { children: ["Reload the page. ", error] })]
		}) : a("div", {
			class: "empty",
			"aria-busy": "true"
		});
	};
}
// src/parts/mark.tsx
var SHAPES = {
	running: a("circle", {
		cx: "8",
		cy: "8",
		r: "4.5"
	}),
	starting: a($, { children: [a("circle", {
		cx: "8",
		cy: "8",
		r: "3.750",
		class: "line"
	}), a("path", { d: "M4 8h8a4 4 0 0 1-8 0z" })] }),
	waiting: a("circle", {
		cx: "8",
		cy: "8",
		r: "3.750",
		class: "line"
	}),
	failed: a("path", { d: "M8 2.500 14 13H2z" }),
	lost: a("path", {
		d: "M4 4l8 8M12 4l-8 8",
		class: "line"
	}),
	done: a("path", {
		d: "M3.500 8.500l3 3 6-7",
		class: "line"
	}),
	off: a("path", {
		d: "M4.500 8h7",
		class: "line"
	})
};
function Mark({ kind, label = WORDS[kind] }) {
	const spoken = label ? {
		role: "img",
		"aria-label": label
	} : { "aria-hidden": true };
	return a("svg", {
		class: `mark ${kind}`,
		viewBox: "0 0 16 16",
		width: "16",
		height: "16",
		...spoken,
		children: [label && a("title", { children: label }), SHAPES[kind]]
	});
}
// src/cluster/colour.ts
var COLOURINGS = [
	{
		id: "",
		title: "state"
	},
	{
		id: "service",
		title: "service"
	},
	{
		id: "stack",
		title: "stack"
	},
	{
		id: "cpu",
		title: "CPU"
	},
	{
		id: "memory",
		title: "memory"
	},
	{
		id: "age",
		title: "age"
	}
];
function hue(text) {
	let hash = 0;
	for (let i = 0; i < text.length; i += 1) hash = hash * 31 + text.charCodeAt(i) >>> 0;
	return hash * 137.508 % 360;
}
function scale$1(share) {
	return `hsl(28 92% 50% / ${(.12 + .88 * Math.max(0, Math.min(1, share))).toFixed(2)})`;
}
function colouring(store, by, dark) {
	const named = (name) => name ? `hsl(${hue(name)} ${dark ? "45% 58%" : "48% 52%"})` : dark ? "#66635c" : "#a7a298";
	if (by === "service") return (t) => named(store.Services.get(t.Service ?? "")?.Name ?? "");
	if (by === "stack") return (t) => named(store.Services.get(t.Service ?? "")?.Stack ?? "");
	if (by === "cpu") return (t) => scale$1(Math.sqrt(store.taskLoad.get(t.ID)?.[0] ?? 0));
	if (by === "memory") return (t) => scale$1(Math.sqrt((store.taskLoad.get(t.ID)?.[1] ?? 0) / 2 ** 30));
	if (by === "age") return (t) => scale$1(1 - Math.log1p(Math.max(0, now() - (t.Since ?? 0))) / Math.log1p(86400));
}
// src/cluster/groups.ts
function groupings(store) {
	const labels = new Set();
	for (const node of store.Nodes.values()) for (const name of Object.keys(node.Labels ?? {})) labels.add(name);
	return [
		{
			id: "",
			title: "node"
		},
		{
			id: "stack",
			title: "stack"
		},
		...[...labels].sort().map((name) => ({
			id: `label:${name}`,
			title: `label ${name}`
		}))
	];
}
var CELLS = [
	"running",
	"starting",
	"waiting",
	"failed",
	"lost",
	"off"
];
var CELL_WORDS = {
	...WORDS,
	off: "stopping"
};
function cellKind(store, task) {
	const kind = kindOf$1(task, store.Nodes.get(task.Node ?? ""));
	if (kind !== "waiting" && kind !== "starting") return kind;
	const failed = store.summary(task.Service ?? "").failed;
	return failed && failed.Slot === task.Slot && (task.Slot || failed.Node === task.Node) ? "failed" : kind;
}
function groups(store, by) {
	const found = new Map();
	const add = (id, title, note = "", node) => {
		const old = found.get(id);
		if (old) return old;
		const group = {
			id,
			title,
			note,
			node,
			tasks: []
		};
		found.set(id, group);
		return group;
	};
	if (!by) for (const node of nodesInOrder(store)) add(node.ID, node.Name, noteOf(node), node);
	for (const task of store.Tasks.values()) {
		if (ended(task)) continue;
		const [id, title] = keyOf(by, store.Services.get(task.Service ?? ""), store.Nodes.get(task.Node ?? ""));
		add(id, title).tasks.push(task);
	}
	const order = serviceOrder(store);
	const list = [...found.values()];
	for (const group of list) group.tasks.sort((a, b) => (order.get(a.Service ?? "") ?? 0) - (order.get(b.Service ?? "") ?? 0) || (a.Slot ?? 0) - (b.Slot ?? 0) || (a.ID < b.ID ? -1 : 1));
	if (!by) return list.sort((a, b) => Number(!!a.node) - Number(!!b.node));
	return list.sort((a, b) => a.id === "" ? 1 : b.id === "" ? -1 : a.title < b.title ? -1 : 1);
}
function keyOf(by, service, node) {
	if (by === "stack") return [service?.Stack ?? "", service?.Stack ?? "without a stack"];
	if (!by) return node ? [node.ID, node.Name] : ["", "no node yet"];
	const value = node?.Labels?.[by.slice(6)];
	return value === void 0 ? ["", `without ${by.slice(6)}`] : [value, value];
}
function noteOf(node) {
	if (node.State !== "ready") return node.State ?? "unknown";
	if (node.Availability === "drain") return "drained";
	if (node.Availability === "pause") return "paused";
	return node.Leader ? "leader" : node.Role === "worker" ? "" : node.Role ?? "";
}
function nodesInOrder(store) {
	const names = new Intl.Collator("en", { numeric: true });
	return [...store.Nodes.values()].sort((a, b) => Number(b.Role === "manager") - Number(a.Role === "manager") || names.compare(a.Name, b.Name));
}
function serviceOrder(store) {
	return new Map([...store.Services.values()].sort((a, b) => a.Name < b.Name ? -1 : 1).map((s, i) => [s.ID, i]));
}
// src/core/filter.ts
function parseFilter(text) {
	const terms = [];
	for (const [whole] of text.toLowerCase().matchAll(/(?:[^\s"]|"[^"]*"?)+/g)) {
		const not = whole.startsWith("-") && whole.length > 1;
		const word = (not ? whole.slice(1) : whole).replaceAll("\"", "");
		const at = word.search(/[:=]/);
		if (at > 0 && at === word.length - 1) continue;
		terms.push(at > 0 ? {
			not,
			field: word.slice(0, at),
			value: word.slice(at + 1)
		} : {
			not,
			field: "",
			value: word
		});
	}
	return terms;
}
function holds(term, fields) {
	const has = (value) => typeof value === "string" ? value.toLowerCase().includes(term.value) : value.some((v) => v.toLowerCase().includes(term.value));
	if (!term.field) return Object.values(fields).some(has);
	const field = fields[term.field];
	if (field === void 0) return Object.values(fields).some((v) => [v].flat().some((t) => t.toLowerCase().includes(`${term.field}:${term.value}`)));
	return has(field);
}
function matches(terms, fields) {
	if (terms.length === 0) return true;
	const all = fields();
	return terms.every((term) => holds(term, all) !== term.not);
}
function compare(a, b) {
	if (typeof a === "number" && typeof b === "number") return a - b;
	return COLLATOR.compare(String(a), String(b));
}
var COLLATOR = new Intl.Collator("en", { numeric: true });
var GAP$1 = 12;
var MAX_COLUMNS = 8;
var MAX_NAMES = 500;
function layout(groups, width, room, footer) {
	const total = groups.reduce((sum, g) => sum + g.tasks.length, 0);
	if (total <= MAX_NAMES) {
		const named = arrange(groups, width, footer, 20, 12, true);
		if (named.height <= room) return named;
	}
	const [step, cell] = total <= 600 ? [20, 16] : total <= 3e3 ? [14, 11] : [10, 8];
	return arrange(groups, width, footer, step, cell, false);
}
function arrange(groups, width, footer, stepY, cell, named) {
	const most = Math.max(1, Math.min(MAX_COLUMNS, Math.floor((width + GAP$1) / 236)));
	const columns = Math.max(1, Math.ceil(groups.length / Math.ceil(groups.length / most || 1)));
	const boxWidth = Math.min(Math.floor((width - GAP$1 * (columns - 1)) / columns), 420);
	const inner = boxWidth - 24;
	const perLine = named ? 1 : Math.max(1, Math.floor((inner + stepY - cell) / stepY));
	const boxes = [];
	let y = 0;
	for (let first = 0; first < groups.length; first += columns) {
		const line = groups.slice(first, first + columns);
		const height = 32 + Math.max(1, ...line.map((g) => Math.ceil(g.tasks.length / perLine))) * stepY + (footer ? 24 : 0) + 12 - (stepY - cell);
		line.forEach((group, i) => boxes.push({
			group,
			x: i * (boxWidth + GAP$1),
			y,
			width: boxWidth,
			height
		}));
		y += height + GAP$1;
	}
	return {
		boxes,
		height: Math.max(0, y - GAP$1),
		stepX: named ? inner : stepY,
		stepY,
		cell,
		named,
		perLine
	};
}
function cellAt(l, index) {
	return [12 + index % l.perLine * l.stepX, 32 + Math.floor(index / l.perLine) * l.stepY];
}
function hit(l, x, y) {
	const box = l.boxes.find((b) => x >= b.x && x < b.x + b.width && y >= b.y && y < b.y + b.height);
	if (!box) return void 0;
	const column = Math.floor((x - box.x - 12) / l.stepX);
	const line = Math.floor((y - box.y - 32) / l.stepY);
	const index = line * l.perLine + column;
	return {
		box,
		index: column >= 0 && column < l.perLine && line >= 0 && index < box.group.tasks.length ? index : -1
	};
}
// src/core/latest.ts
var UPDATES = {
	updating: ["starting", "update started"],
	paused: ["failed", "update paused"],
	completed: ["running", "updated"],
	rollback_started: ["starting", "rollback started"],
	rollback_paused: ["failed", "rollback paused"],
	rollback_completed: ["running", "rolled back"]
};
function latest(store, max) {
	const found = [];
	for (const service of store.Services.values()) found.push(ofService(service));
	for (const node of store.Nodes.values()) {
		const ready = node.State === "ready";
		found.push({
			kind: ready ? "running" : "lost",
			subject: { node },
			text: `is ${node.State ?? "unknown"}`,
			at: node.Since ?? 0
		});
	}
	const failures = new Map();
	for (const task of store.Tasks.values()) {
		const id = task.Service ?? "";
		if ((task.State === "failed" || task.State === "rejected") && (task.Since ?? 0) > (failures.get(id)?.Since ?? 0)) failures.set(id, task);
	}
	for (const [id, task] of failures) {
		const service = store.Services.get(id);
		const node = store.Nodes.get(task.Node ?? "")?.Name;
		const error = task.Err ? `: ${shortError(task.Err)}` : "";
		if (service) found.push({
			kind: "failed",
			subject: { service },
			text: `a task failed${node ? ` on ${node}` : ""}${error}`,
			at: task.Since ?? 0
		});
	}
	return found.filter((change) => change.at > 0).sort((a, b) => b.at - a.at).slice(0, max);
}
function ofService(service) {
	const created = service.Created ?? 0;
	const update = service.Update;
	const updated = update?.Completed ?? update?.Started ?? 0;
	const known = UPDATES[update?.State ?? ""];
	const at = service.Updated ?? 0;
	const isJob = service.Mode?.endsWith("job");
	if (at > Math.max(created, updated) + 1 && (service.CanRollBack || update || isJob)) return {
		kind: "running",
		subject: { service },
		text: isJob ? "run started or settings changed" : "settings changed",
		at
	};
	if (known && updated >= created) return {
		kind: known[0],
		subject: { service },
		text: known[1],
		at: updated
	};
	return {
		kind: "running",
		subject: { service },
		text: "created",
		at: created
	};
}
// src/cluster/latest.tsx
var TITLE = 52;
var LINE = 28;
var MIN_LINES = 3;
var MAX_LINES$1 = 12;
function Latest({ room }) {
	const lines = Math.min(MAX_LINES$1, Math.floor((room - TITLE) / LINE));
	return lines < MIN_LINES ? null : a(Changes$1, { lines });
}
function Changes$1({ lines }) {
	const found = useThrottled(() => latest(store, lines), useStore("Services", "Tasks", "Nodes"), [lines]);
	if (found.length === 0) return null;
	return a("section", {
		class: "latest",
		"aria-label": "Latest changes",
		children: [a("h2", { children: "Latest changes" }), a("ul", { children: found.map(({ kind, subject: { node, service }, text, at }) => a("li", { children: [
			a(Mark, {
				kind,
				label: ""
			}),
			a(Ago, { time: at }),
			a("span", {
				class: "sentence",
				children: [
					a("a", {
						href: node ? href("nodes", node.Name) : href("services", service?.Name ?? ""),
						children: a("b", { children: node?.Name ?? service?.Name })
					}),
					node ? " " : ": ",
					text
				]
			})
		] }, `${node?.ID ?? service?.ID} ${text}`)) })]
	});
}
// src/cluster/paint.ts
var NAMES$1 = [
	"running",
	"starting",
	"waiting",
	"failed",
	"lost",
	"done",
	"off",
	"surface",
	"line",
	"line-strong",
	"text",
	"soft",
	"faint",
	"accent"
];
function colours() {
	const style = getComputedStyle(document.documentElement);
	return Object.fromEntries(NAMES$1.map((name) => [name, style.getPropertyValue(`--${name}`).trim()]));
}
function paint(pen, store, view, c) {
	pen.font = `550 13px ${getComputedStyle(document.body).fontFamily}`;
	pen.textBaseline = "middle";
	for (const box of view.layout.boxes) {
		if (box.y > view.top + view.height || box.y + box.height < view.top) continue;
		frame(pen, store, box, box.y - view.top, c);
		cells(pen, store, view, box, c);
	}
}
function frame(pen, store, box, y, c) {
	const { group } = box;
	const node = group.node;
	const down = node && node.State !== "ready";
	pen.beginPath();
	pen.roundRect(box.x + .5, y + .5, box.width - 1, box.height - 1, 8);
	pen.fillStyle = c.surface;
	pen.fill();
	pen.strokeStyle = down ? c.failed : c.line;
	pen.stroke();
	const middle = y + 17;
	const right = node && !down ? usage(store, node.ID, node.Cpus) : group.tasks.length > 0 ? count(group.tasks.length, "task") : "";
	pen.fillStyle = c.faint;
	pen.textAlign = "right";
	const font = pen.font;
	pen.font = font.replace("550", "400").replace("13px", "12px");
	pen.fillText(right, box.x + box.width - 12, middle);
	pen.textAlign = "left";
	const note = group.note ? pen.measureText(group.note).width + 8 : 0;
	const room = box.width - 24 - pen.measureText(right).width - note - 8;
	pen.font = font;
	const title = fit(pen, group.title, room);
	pen.fillStyle = c.text;
	pen.fillText(title, box.x + 12, middle);
	const after = box.x + 12 + pen.measureText(title).width + 8;
	pen.font = font.replace("550", "400").replace("13px", "12px");
	pen.fillStyle = down ? c.failed : c.faint;
	pen.fillText(group.note, after, middle);
	pen.font = font;
	const used = node && !down ? store.nodeLoad.get(node.ID)?.[1] : void 0;
	if (used !== void 0) memory(pen, box, y, used, node?.Memory ?? 1, c);
}
function usage(store, node, cpus = 1) {
	const load = store.nodeLoad.get(node);
	return load ? `CPU ${percent(load[0] / (cpus || 1))}` : "";
}
function memory(pen, box, y, used, size, c) {
	const middle = y + box.height - 24 + 12;
	const font = pen.font;
	pen.font = font.replace("550", "400").replace("13px", "11px");
	pen.fillStyle = c.faint;
	pen.textAlign = "right";
	const text = `${bytes(used)} of ${bytes(size)}`;
	pen.fillText(text, box.x + box.width - 12, middle + 1);
	pen.textAlign = "left";
	const width = box.width - 24 - 116;
	pen.font = font;
	const part = (length, colour) => {
		pen.beginPath();
		pen.roundRect(box.x + 12, middle - 2, length, 4, 2);
		pen.fillStyle = colour;
		pen.fill();
	};
	const share = used / size;
	part(width, c.line);
	part(Math.max(4, width * Math.min(1, share)), share > .9 ? c.waiting : c.off);
}
function fit(pen, text, room) {
	if (pen.measureText(text).width <= room) return text;
	let end = text.length;
	while (end > 1 && pen.measureText(`${text.slice(0, end)}…`).width > room) end -= 1;
	return `${text.slice(0, end)}…`;
}
function cells(pen, store, view, box, c) {
	const { layout: l, top, height } = view;
	box.group.tasks.forEach((old, i) => {
		const [dx, dy] = cellAt(l, i);
		const x = box.x + dx;
		const y = box.y + dy - top;
		if (y < -l.cell || y > height) return;
		const task = store.Tasks.get(old.ID);
		if (!task) return;
		const kind = cellKind(store, task);
		pen.globalAlpha = view.matches && !view.matches(task) ? .12 : 1;
		shape(pen, kind, x, y, l.cell, kind === "running" && view.colour ? view.colour(task) : c[kind]);
		if (l.named) name(pen, store, task, x + l.cell + 8, y + l.cell / 2 + 1, box.width - 24 - l.cell - 8, kind === "running" ? c.soft : c.text);
		pen.globalAlpha = 1;
		if (task.ID !== view.selected) return;
		pen.strokeStyle = c.text;
		pen.lineWidth = 2;
		pen.strokeRect(x - 3, y - 3, l.cell + 6, l.cell + 6);
		pen.lineWidth = 1;
	});
}
function name(pen, store, task, x, y, room, colour) {
	const font = pen.font;
	pen.font = font.replace("550", "400").replace("13px", "12px");
	pen.fillStyle = colour;
	const service = store.Services.get(task.Service ?? "");
	pen.fillText(fit(pen, task.Slot ? taskName(task, service) : service?.Name ?? "", room), x, y);
	pen.font = font;
}
function shape(pen, kind, x, y, size, colour) {
	pen.fillStyle = colour;
	pen.strokeStyle = colour;
	if (kind === "running") return pen.fillRect(x, y, size, size);
	const line = size > 10 ? 2 : 1.5;
	pen.lineWidth = line;
	const inner = [
		x + line / 2,
		y + line / 2,
		size - line,
		size - line
	];
	if (kind === "failed") {
		pen.beginPath();
		pen.moveTo(x + size / 2, y);
		pen.lineTo(x + size, y + size);
		pen.lineTo(x, y + size);
		pen.fill();
	} else if (kind === "starting") {
		pen.strokeRect(...inner);
		pen.fillRect(x, y + size / 2, size, size / 2);
	} else if (kind === "lost") {
		pen.beginPath();
		pen.moveTo(x + 1, y + 1);
		pen.lineTo(x + size - 1, y + size - 1);
		pen.moveTo(x + size - 1, y + 1);
		pen.lineTo(x + 1, y + size - 1);
		pen.stroke();
	} else pen.strokeRect(...inner);
	pen.lineWidth = 1;
}
// src/cluster/map.tsx
var MARGIN$1 = 16;
var SPOKEN_PAUSE = 2e3;
var MAX_SPOKEN = 150;
function TaskMap({ by, colour, filter }) {
	const version = useStore("Tasks", "Services", "Nodes", "Load");
	const box = _(null);
	const canvas = _(null);
	const [size, setSize] = s({
		width: 0,
		height: 0
	});
	const [pointed, setPointed] = s();
	const nodes = Math.min(store.Nodes.size, MAX_SPOKEN);
	const list = useThrottled(() => groups(store, by), version, [by, nodes]);
	const map = A(() => layout(list, size.width, size.height, !by), [
		list,
		size,
		by
	]);
	const spoken = useThrottled(() => a(Spoken, { list }), version, [by, nodes], SPOKEN_PAUSE);
	const latest = _(() => {});
	latest.current = () => size.width > 0 && draw(canvas.current, box.current, map, {
		colour,
		filter,
		selected: pointed?.task ?? ""
	});
	y(() => {
		const scroll = box.current;
		if (!scroll) return;
		const redraw = () => latest.current();
		const soon = () => nextFrame(redraw);
		const resized = new ResizeObserver(() => {
			setSize({
				width: scroll.clientWidth - 32,
				height: scroll.clientHeight - MARGIN$1
			});
			soon();
		});
		resized.observe(scroll);
		scroll.addEventListener("scroll", soon, { passive: true });
		const dark = matchMedia("(prefers-color-scheme: dark)");
		dark.addEventListener("change", soon);
		return () => {
			resized.disconnect();
			scroll.removeEventListener("scroll", soon);
			dark.removeEventListener("change", soon);
		};
	}, []);
	y(() => void latest.current());
	const find = (event) => {
		const area = canvas.current?.getBoundingClientRect();
		const top = box.current?.scrollTop ?? 0;
		return area && hit(map, event.clientX - area.left, event.clientY - area.top + top);
	};
	const move = (event) => {
		const task = taskAt(find(event));
		setPointed(task && {
			task: task.ID,
			x: event.clientX,
			y: event.clientY
		});
	};
	const click = (event) => {
		const found = find(event);
		const task = taskAt(found);
		if (task) open$1(task);
		else if (found?.box.group.node) go(href("nodes", found.box.group.node.Name));
	};
	const keys = (event) => {
		const next = step(map, pointed?.task ?? "", event.key);
		const task = store.Tasks.get(pointed?.task ?? "");
		if (event.key === "Enter" && task) open$1(task);
		if (!next || !canvas.current || !box.current) return;
		event.preventDefault();
		event.stopPropagation();
		const top = box.current.scrollTop;
		if (next.y < top || next.y > top + box.current.clientHeight - 60) box.current.scrollTop = next.y - 60;
		const area = canvas.current.getBoundingClientRect();
		setPointed({
			task: next.task,
			x: area.left + next.x,
			y: area.top + next.y - box.current.scrollTop
		});
	};
	return a("div", {
		class: "map",
		ref: box,
		children: [
			a("div", {
				class: "sheet-of-map",
				style: { height: `${map.height}px` },
				children: a("canvas", {
					ref: canvas,
					tabIndex: 0,
					role: "application",
					"aria-label": "Map of all tasks. Arrow keys move from task to task, Enter opens one. A table follows.",
					onMouseMove: move,
					onMouseLeave: () => setPointed(void 0),
					onClick: click,
					onKeyDown: keys,
					onBlur: () => setPointed(void 0)
				})
			}),
			a(Latest, { room: size.height - map.height }),
			pointed && a(Hint, { ...pointed }),
			spoken
		]
	});
}
function taskAt(found) {
	return found && found.index >= 0 ? found.box.group.tasks[found.index] : void 0;
}
function open$1(task) {
	const service = store.Services.get(task.Service ?? "");
	if (service) go(`${href("services", service.Name)}?task=${task.ID}`);
}
function draw(canvas, box, map, view) {
	const pen = canvas?.getContext("2d");
	if (!canvas || !box || !pen) return;
	const width = box.clientWidth - 32;
	const height = Math.min(box.clientHeight, map.height);
	const ratio = devicePixelRatio;
	if (canvas.width !== Math.round(width * ratio) || canvas.height !== Math.round(height * ratio)) {
		canvas.width = Math.round(width * ratio);
		canvas.height = Math.round(height * ratio);
		canvas.style.width = `${width}px`;
		canvas.style.height = `${height}px`;
	}
	pen.setTransform(ratio, 0, 0, ratio, 0, 0);
	pen.clearRect(0, 0, width, height);
	const terms = parseFilter(view.filter);
	const fits = (task) => matches(terms, () => fields(task));
	const dark = matchMedia("(prefers-color-scheme: dark)").matches;
	paint(pen, store, {
		layout: map,
		top: Math.max(0, Math.min(box.scrollTop, map.height - height)),
		height,
		colour: colouring(store, view.colour, dark),
		matches: terms.length > 0 ? fits : void 0,
		selected: view.selected
	}, colours());
}
function fields(task) {
	const service = store.Services.get(task.Service ?? "");
	const kind = cellKind(store, task);
	return {
		service: service?.Name ?? "",
		stack: service?.Stack ?? "",
		image: task.Image ?? service?.Image ?? "",
		node: store.Nodes.get(task.Node ?? "")?.Name ?? "",
		state: [CELL_WORDS[kind], kind === "running" || kind === "off" ? "ok" : "bad"]
	};
}
function step(map, from, key) {
	const by = {
		ArrowRight: 1,
		ArrowLeft: -1,
		ArrowDown: map.perLine,
		ArrowUp: -map.perLine
	}[key];
	if (by === void 0) return void 0;
	const all = map.boxes.flatMap((box) => box.group.tasks.map((task, index) => ({
		box,
		task,
		index
	})));
	const at = all.findIndex((c) => c.task.ID === from);
	const to = all[at < 0 ? 0 : Math.max(0, Math.min(all.length - 1, at + by))];
	if (!to) return void 0;
	const [x, y] = cellAt(map, to.index);
	return {
		task: to.task.ID,
		x: to.box.x + x + map.cell,
		y: to.box.y + y + map.cell
	};
}
function Hint({ task: id, x, y }) {
	const task = store.Tasks.get(id);
	if (!task) return null;
	const service = store.Services.get(task.Service ?? "");
	const node = store.Nodes.get(task.Node ?? "");
	const load = store.taskLoad.get(id);
	const kind = cellKind(store, task);
	const left = x > innerWidth - 300;
	return a("div", {
		class: "hint",
		role: "status",
		style: {
			top: `${Math.min(y + 16, innerHeight - 110)}px`,
			...left ? { right: `${innerWidth - x + 8}px` } : { left: `${x + 12}px` }
		},
		children: [
			a("b", { children: taskName(task, service, node) }),
			a("span", { children: [
				a("span", {
					class: kind,
					children: CELL_WORDS[kind]
				}),
				" ",
				duration(now() - (task.Since ?? 0)),
				" · ",
				task.Image ?? service?.Image
			] }),
			load && a("span", {
				class: "faint",
				children: [
					percent(load[0]),
					" CPU · ",
					bytes(load[1])
				]
			}),
			task.Err && a("span", {
				class: kind,
				children: shortError(task.Err)
			})
		]
	});
}
function Spoken({ list }) {
	return a("div", {
		class: "spoken",
		children: a("table", { children: [
			a("caption", { children: ["Tasks by group", list.length > MAX_SPOKEN && `: the first ${MAX_SPOKEN} of ${list.length}`] }),
			a("thead", { children: a("tr", { children: [a("th", {
				scope: "col",
				children: "Group"
			}), CELLS.map((k) => a("th", {
				scope: "col",
				children: CELL_WORDS[k]
			}, k))] }) }),
			a("tbody", { children: list.slice(0, MAX_SPOKEN).map((g) => {
				const kinds = g.tasks.map((t) => cellKind(store, store.Tasks.get(t.ID) ?? t));
				return a("tr", { children: [a("th", {
					scope: "row",
					children: [
						g.node ? a("a", {
							href: href("nodes", g.node.Name),
							tabIndex: -1,
							children: g.title
						}) : g.title,
						" ",
						g.note
					]
				}), CELLS.map((k) => a("td", { children: kinds.filter((kind) => kind === k).length }, k))] }, g.id);
			}) })
		] })
	});
}
// src/cluster/screen.tsx
var MAX_PROBLEMS = 4;
var Answers = later$1(details$1, (m) => m.Answers, true);
function Cluster() {
	useStore("Services", "Nodes");
	return a($, { children: [
		store.Services.size > 0 && a("div", {
			class: "answers",
			children: a(Answers, {})
		}),
		a(Problems, {}),
		store.Services.size === 0 && a("section", {
			class: "notice alone",
			children: a(FirstService, {})
		}),
		a(Map$1, {})
	] });
}
function Problems() {
	const version = useStore("Services", "Tasks", "Nodes");
	const now = useNow();
	const found = useThrottled(() => problems(store, now), version, [Math.floor(now)]);
	if (found.length === 0) return null;
	return a("section", {
		class: "problems",
		"aria-label": "Problems",
		children: [a("ul", { children: found.slice(0, MAX_PROBLEMS).map((p) => a(Line, { problem: p }, p.subject.node?.ID ?? p.subject.service?.ID)) }), found.length > MAX_PROBLEMS && a("a", {
			href: `${href("services")}?q=state:bad`,
			children: [found.length - MAX_PROBLEMS, " more"]
		})]
	});
}
function Line({ problem }) {
	const { node, service } = problem.subject;
	const target = node ? href("nodes", node.Name) : href("services", service?.Name ?? "");
	return a("li", { children: [
		a(Mark, { kind: problem.kind }),
		a("span", {
			class: "sentence",
			children: [
				a("a", {
					href: target,
					children: a("b", { children: node?.Name ?? service?.Name })
				}),
				node ? " " : ": ",
				problem.text
			]
		}),
		service && a("span", {
			class: "links",
			children: [a("a", {
				href: `${target}?tab=why`,
				children: "why"
			}), a("a", {
				href: `${target}?tab=logs`,
				children: "logs"
			})]
		})
	] });
}
function Map$1() {
	const input = _(null);
	const by = param("group");
	const colour = param("colour");
	const filter = param("q");
	useKeys("Cluster", [{
		key: "/",
		label: "highlight tasks",
		run: () => input.current?.focus()
	}, {
		key: "Escape",
		run: () => setParams({ q: "" })
	}]);
	const leave = (event) => {
		if (event.key !== "Escape") return;
		setParams({ q: "" });
		input.current?.blur();
	};
	return a("section", {
		class: "cluster",
		"aria-label": "Tasks",
		children: [a("div", {
			class: "toolbar",
			children: [
				a("label", {
					class: "filter",
					children: [a("input", {
						ref: input,
						type: "search",
						value: filter,
						placeholder: "Highlight: service, node:m1, state:bad",
						"aria-label": "Highlight tasks",
						onInput: (e) => setParams({ q: e.currentTarget.value }),
						onKeyDown: leave,
						autocomplete: "off",
						spellcheck: false
					}), a("kbd", {
						"aria-hidden": "true",
						children: "/"
					})]
				}),
				a(Choice, {
					label: "Group by",
					value: by,
					options: groupings(store),
					onChange: (group) => setParams({ group })
				}),
				a(Choice, {
					label: "Colour by",
					value: colour,
					options: COLOURINGS,
					onChange: (value) => setParams({ colour: value })
				}),
				a("span", { class: "space" }),
				a(Legend, {})
			]
		}), a(TaskMap, {
			by,
			colour,
			filter
		})]
	});
}
function Choice(props) {
	return a("label", {
		class: "choice",
		children: [a("span", { children: props.label }), a("select", {
			value: props.value,
			onChange: (e) => props.onChange(e.currentTarget.value),
			children: props.options.map((o) => a("option", {
				value: o.id,
				children: o.title
			}, o.id))
		})]
	});
}
function Legend() {
	const counts = useThrottled(() => {
		const sum = {};
		for (const task of store.Tasks.values()) {
			if (ended(task)) continue;
			const kind = cellKind(store, task);
			sum[kind] = (sum[kind] ?? 0) + 1;
		}
		return sum;
	}, useStore("Tasks", "Nodes", "Services"), []);
	return a("span", {
		class: "legend",
		children: CELLS.filter((k) => counts[k]).map((k) => a("span", { children: [
			a("i", {
				class: `cell ${k}`,
				"aria-hidden": "true"
			}),
			counts[k]?.toLocaleString("en"),
			" ",
			CELL_WORDS[k]
		] }, k))
	});
}
// src/actions/command.ts
function quote(word) {
	return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}
function docker(...words) {
	return ["docker", ...words.map(quote)].join(" ");
}
function skep(...words) {
	return ["skep", ...words.map(quote)].join(" ");
}
// src/actions/forecast.ts
function summary(forecast) {
	const { Starts = [], Stops = [], Waits = [] } = forecast;
	const Moves = (forecast.Moves ?? []).filter((m) => m.From !== m.To);
	const replaced = (forecast.Moves ?? []).length - Moves.length;
	const parts = [];
	const on = (ids) => count(new Set(ids).size, "node");
	if (Moves.length > 0) parts.push(`${count(Moves.length, "task")} ${verb(Moves, "move", "moves")} to ${on(Moves.map((m) => m.To))}`);
	if (replaced > 0) parts.push(`${count(replaced, "task")} ${replaced === 1 ? "is replaced on its node" : "are replaced on their nodes"}`);
	if (Starts.length > 0) parts.push(`${count(Starts.length, "task")} ${verb(Starts, "start", "starts")} on ${on(Starts.map((s) => s.To))}`);
	if (Stops.length > 0) parts.push(`${count(Stops.length, "task")} ${verb(Stops, "stop", "stops")}`);
	if (Waits.length > 0) parts.push(`${count(Waits.length, "task")} ${verb(Waits, "find", "finds")} no suitable node and will wait`);
	const left = Moves.filter((m) => m.Volumes);
	if (left.length > 0) parts.push(`${count(left.length, "task")} ${verb(left, "start", "starts")} there without the files of ${left.length === 1 ? "its" : "their"} volumes`);
	return parts.length > 0 ? `${parts.join("; ")}.` : "No task moves, starts or stops.";
}
function verb(list, many, one) {
	return list.length === 1 ? one : many;
}
function details(forecast, names) {
	const task = (t, node) => `${names.service(t.Service)}.${t.Slot || (node ? names.node(node) : "?")}`;
	const lines = [
		...(forecast.Waits ?? []).map((w) => ({
			kind: "waits",
			task: w.Slot ? task(w) : names.service(w.Service),
			detail: w.Reason || "no suitable node"
		})),
		...(forecast.Moves ?? []).map((m) => ({
			kind: m.From === m.To ? "replaced" : "moves",
			task: task(m, m.From),
			detail: m.From === m.To ? `replaced on ${names.node(m.To)}` : `${names.node(m.From)} → ${names.node(m.To)}${m.Volumes ? `, without the files of ${m.Volumes.join(", ")}` : ""}`
		})),
		...(forecast.Starts ?? []).map((s) => ({
			kind: "starts",
			task: task(s, s.To),
			detail: `on ${names.node(s.To)}`
		})),
		...(forecast.Stops ?? []).map((s) => ({
			kind: "stops",
			task: task(s, s.From),
			detail: `on ${names.node(s.From)}`
		}))
	];
	const rank = {
		waits: 0,
		moves: 1,
		replaced: 2,
		starts: 3,
		stops: 4
	};
	return lines.sort((a, b) => rank[a.kind] - rank[b.kind] || compare(a.task, b.task));
}
// src/actions/preview.tsx
var TYPING = 200;
var MAX_LINES = 100;
var KINDS = {
	waits: "waiting",
	moves: "starting",
	replaced: "starting",
	starts: "running",
	stops: "off"
};
var names = {
	service: (id) => store.Services.get(id)?.Name ?? id,
	node: (id) => store.Nodes.get(id)?.Name ?? (id.slice(0, 12) || "no node")
};
function Preview({ request }) {
	const [state, setState] = s({});
	const key = request && JSON.stringify(request);
	y(() => {
		if (!key) return setState({});
		const abort = new AbortController();
		const timer = setTimeout(() => {
			call("POST", "/skep/v1/forecast", JSON.parse(key), abort.signal).then((forecast) => setState({
				forecast,
				for: key
			}), (error) => abort.signal.aborted || setState({
				error: explain(error),
				for: key
			}));
		}, state.for ? TYPING : 0);
		return () => {
			clearTimeout(timer);
			abort.abort();
		};
	}, [key]);
	if (!key) return null;
	if (state.error) return a("p", {
		class: "d-forecast faint",
		children: state.error
	});
	if (!state.forecast) return a("p", {
		class: "d-forecast faint",
		"aria-busy": "true",
		children: "Computing what will happen…"
	});
	const lines = details(state.forecast, names);
	return a("div", {
		class: state.for === key ? "d-forecast" : "d-forecast d-old",
		role: "status",
		children: [a("p", { children: summary(state.forecast) }), lines.length > 0 && a("ul", {
			tabIndex: 0,
			"aria-label": "Tasks",
			children: [lines.slice(0, MAX_LINES).map((l, i) => a("li", { children: [
				a(Mark, {
					kind: KINDS[l.kind],
					label: l.kind
				}),
				" ",
				a("b", { children: l.task }),
				" ",
				a("span", {
					class: l.kind === "waits" ? "waiting" : "soft",
					children: l.detail
				})
			] }, i)), lines.length > MAX_LINES && a("li", {
				class: "faint",
				children: [
					"and ",
					lines.length - MAX_LINES,
					" more"
				]
			})]
		})]
	});
}
function explain(error) {
	return `No forecast: ${error instanceof Error ? error.message : error}`;
}
// src/actions/node.tsx
var Drain = later$1(details$1, (m) => m.Drain);
var TEXTS = {
	drain: {
		title: "Drain",
		label: "Drain",
		note: "All tasks of services move to other nodes. New ones stay away until the node is active again.",
		done: "is being drained"
	},
	pause: {
		title: "Pause",
		label: "Pause",
		note: "The node keeps its tasks and gets no new ones.",
		done: "gets no new tasks"
	},
	active: {
		title: "Activate",
		label: "Activate",
		note: "The node gets tasks again. Tasks that run elsewhere stay there.",
		done: "is active"
	}
};
async function set(node, availability, expected) {
	const found = await get(`/nodes/${node.ID}`);
	if (expected && found.Spec["Availability"] !== expected) throw new Error(`${node.Name} has changed since. Nothing was undone.`);
	await call("POST", `/nodes/${node.ID}/update?version=${found.Version.Index}`, {
		...found.Spec,
		Availability: availability
	});
}
async function applyAvailability(node, availability) {
	const before = node.Availability ?? "active";
	const undo = () => void set(node, before, availability).catch((error) => toast(String(error.message ?? error), { bad: true }));
	await set(node, availability);
	toast(`${node.Name} ${TEXTS[availability].done}.`, { action: {
		label: "Undo",
		run: undo
	} });
}
function setAvailability(node, availability) {
	if (availability === "drain") return openDialog(`Drain ${node.Name}?`, (close) => a(Drain, {
		node,
		close
	}));
	const { title, label, note } = TEXTS[availability];
	confirmAction({
		title: `${title} ${node.Name}?`,
		label,
		command: docker("node", "update", "--availability", availability, node.Name),
		children: a($, { children: [a("p", { children: note }), a(Preview, { request: {
			Node: node.ID,
			Availability: availability
		} })] }),
		run: () => applyAvailability(node, availability)
	});
}
function removeNode(node) {
	const tasks = [...store.tasksOn(node.ID).values()].filter((t) => t.State === "running").length;
	const force = node.State === "ready";
	confirmAction({
		title: `Remove ${node.Name} from the swarm?`,
		label: "Remove",
		danger: true,
		typed: tasks > 0 || force ? node.Name : void 0,
		command: docker("node", "rm", ...force ? ["--force"] : [], node.Name),
		children: a($, { children: [a("p", { children: [tasks > 0 ? `${count(tasks, "running task")} will be replaced on other nodes.` : "The node has no running tasks.", " To return, it must join again."] }), a(Preview, { request: {
			Node: node.ID,
			Remove: true
		} })] }),
		run: async () => {
			await call("DELETE", `/nodes/${node.ID}${force ? "?force=true" : ""}`);
			toast(`${node.Name} is removed.`);
		}
	});
}
// src/parts/meter.tsx
var HIGH = .9;
function Meter({ share, text, mark }) {
	return a("span", {
		class: "meter",
		children: [a("span", {
			class: "bar",
			"aria-hidden": "true",
			children: [a("i", {
				class: share > HIGH ? "high" : void 0,
				style: { width: `${Math.min(100, share * 100)}%` }
			}), mark !== void 0 && mark > 0 && a("em", { style: { left: `${Math.min(100, mark * 100)}%` } })]
		}), a("span", { children: text })]
	});
}
// src/parts/virtual.tsx
var MARGIN = 6;
function useWindow(element, count, rowHeight, above = 0) {
	const [range, setRange] = s([0, 40]);
	const measure = () => {
		const box = element.current;
		if (!box) return;
		const from = Math.max(0, Math.floor((box.scrollTop - above) / rowHeight) - MARGIN);
		const to = Math.ceil((box.scrollTop + box.clientHeight) / rowHeight) + MARGIN;
		setRange((old) => old[0] === from && old[1] === to ? old : [from, to]);
	};
	d(measure, [count, rowHeight]);
	y(() => {
		const box = element.current;
		if (!box) return;
		box.addEventListener("scroll", measure, { passive: true });
		const resized = new ResizeObserver(measure);
		resized.observe(box);
		return () => {
			box.removeEventListener("scroll", measure);
			resized.disconnect();
		};
	}, [rowHeight]);
	return [Math.min(range[0], count), Math.min(range[1], count)];
}
function useNarrow() {
	const [narrow, setNarrow] = s(NARROW.matches);
	y(() => {
		const change = () => setNarrow(NARROW.matches);
		NARROW.addEventListener("change", change);
		return () => NARROW.removeEventListener("change", change);
	}, []);
	return narrow;
}
var NARROW = matchMedia("(max-width: 640px)");
// src/parts/list.tsx
var ROW = 32;
var ROW_SMALL = 56;
function List(props) {
	const { name, rows, columns, fields, actions = [] } = props;
	const query = param("q");
	const narrow = useNarrow();
	const order = param("sort") || props.sort;
	const urgent = param("sort") ? void 0 : props.urgent;
	const ids = useThrottled(() => sorted(props, query, order, urgent), props.version, [
		query,
		order,
		urgent === void 0,
		rows,
		rows.size
	]);
	const box = _(null);
	const width = useWidth(box);
	const height = narrow ? ROW_SMALL : ROW;
	const [from, to] = useWindow(box, ids.length, height, narrow ? 0 : ROW);
	const shown = fitting(columns, width);
	const active = useSelection(props, ids, box, height);
	d(() => {
		box.current?.style.setProperty("--columns", shown.map((c) => c.width).join(" "));
	});
	if (rows.size === 0) return a("div", {
		class: "empty",
		children: props.empty
	});
	return a("section", {
		class: "list",
		"aria-label": name,
		children: [
			a(Toolbar, {
				name,
				shown: ids.length,
				all: rows.size,
				query,
				hint: props.hint,
				children: props.tools
			}),
			a("div", {
				class: "scroll",
				ref: box,
				role: "table",
				"aria-label": name,
				"aria-rowcount": ids.length + 1,
				tabIndex: -1,
				children: [
					!narrow && a(Head, {
						columns: shown,
						order
					}),
					ids.length === 0 && a("p", {
						class: "nothing",
						children: [
							"No ",
							name,
							" match. Press ",
							a("kbd", { children: "Esc" }),
							" to clear the filter."
						]
					}),
					a("div", {
						class: "rows",
						role: "rowgroup",
						style: { height: `${ids.length * height}px` },
						children: a("div", {
							style: { transform: `translateY(${from * height}px)` },
							children: ids.slice(from, to).map((id, i) => {
								const row = rows.get(id);
								const next = rows.get(ids[from + i + 1] ?? "");
								const last = urgent && row && next && urgent(row) && !urgent(next);
								return a("div", {
									onClick: (e) => row && click(e, id, row),
									tabIndex: props.href ? void 0 : -1,
									role: "row",
									"aria-rowindex": from + i + 2,
									class: `row${id === active.id ? " active" : ""}${last ? " last" : ""}`,
									"data-id": id,
									children: row && (narrow ? a("div", {
										role: "cell",
										class: "small",
										children: [link(id, row), props.small(row)]
									}) : shown.map((c, n) => a("div", {
										role: "cell",
										class: c.right ? "right" : void 0,
										children: [n === 0 && link(id, row), c.cell(row)]
									}, c.id)))
								}, id);
							})
						})
					})
				]
			}),
			(!narrow || !props.href && rows.has(active.id) && actions.length > 0) && a(Bar, {
				open: !!props.href,
				actions,
				row: rows.get(active.id)
			})
		]
	});
	function click(event, id, row) {
		if (event.target.closest("a,button")) return;
		if (props.href) go(props.href(row));
		else active.set(id);
	}
	function link(id, row) {
		return props.href && a("a", {
			class: "open",
			href: props.href(row),
			"aria-label": props.label?.(row),
			onFocus: () => active.set(id)
		});
	}
	function sorted({ rows, columns, sort }, query, order, urgent) {
		const terms = parseFilter(query);
		const column = columns.find((c) => c.id === order.replace(/^-/, "")) ?? columns.find((c) => c.id === sort.replace(/^-/, ""));
		const sign = order.startsWith("-") ? -1 : 1;
		const name = columns.find((c) => c.id === "name");
		const found = [];
		for (const [id, row] of rows) if (matches(terms, () => fields(row))) found.push({
			id,
			calm: urgent?.(row) ? 0 : 1,
			value: column?.sort?.(row) ?? 0,
			name: name?.sort?.(row) ?? id
		});
		found.sort((a, b) => a.calm - b.calm || compare(a.value, b.value) * sign || compare(a.name, b.name));
		return found.map((f) => f.id);
	}
}
var GAP = 20;
var EDGES = 32;
function fitting(columns, width) {
	const least = (c) => {
		const [, size, unit] = /([\d.]+)(px|rem)/.exec(c.width) ?? [];
		return GAP + Number(size) * (unit === "rem" ? 16 : 1);
	};
	const shown = [...columns];
	let room = width - EDGES + GAP - shown.reduce((sum, c) => sum + least(c), 0);
	for (const column of columns.filter((c) => c.drop).sort((a, b) => (b.drop ?? 0) - (a.drop ?? 0))) {
		if (room >= 0) break;
		room += least(column);
		shown.splice(shown.indexOf(column), 1);
	}
	return shown;
}
function Toolbar(props) {
	const input = _(null);
	useKeys("Lists", [{
		key: "/",
		label: "filter",
		run: () => input.current?.focus()
	}, {
		key: "Escape",
		label: "clear the filter",
		run: () => setParams({ q: "" })
	}]);
	const keys = (event) => {
		if (event.key === "Escape") {
			setParams({ q: "" });
			input.current?.blur();
		} else if (event.key === "Enter" || event.key === "ArrowDown") {
			event.preventDefault();
			input.current?.closest(".list")?.querySelector(".row a.open")?.focus();
		}
	};
	return a("div", {
		class: "toolbar",
		children: [
			a("label", {
				class: "filter",
				children: [
					a("svg", {
						viewBox: "0 0 16 16",
						width: "16",
						height: "16",
						"aria-hidden": "true",
						children: a("path", {
							class: "line",
							d: "M11 11l3 3M7 2.500a4.500 4.500 0 1 1 0 9a4.500 4.500 0 0 1 0-9z"
						})
					}),
					a("input", {
						ref: input,
						type: "search",
						value: props.query,
						"aria-label": `Filter ${props.name}`,
						placeholder: props.hint ?? "Filter",
						onInput: (e) => setParams({ q: e.currentTarget.value }),
						onKeyDown: keys,
						autocomplete: "off",
						spellcheck: false
					}),
					a("kbd", {
						"aria-hidden": "true",
						children: "/"
					})
				]
			}),
			a("span", {
				class: "count",
				role: "status",
				children: [props.shown < props.all && `${props.shown.toLocaleString("en")} of `, count(props.all, props.name.replace(/s$/, ""), props.name)]
			}),
			a("span", { class: "space" }),
			props.children
		]
	});
}
function Head({ columns, order }) {
	const by = order.replace(/^-/, "");
	const down = order.startsWith("-");
	const click = (c) => setParams({ sort: c.id === by ? down ? c.id : `-${c.id}` : `${c.first === -1 ? "-" : ""}${c.id}` });
	return a("div", {
		role: "row",
		class: "head",
		"aria-rowindex": 1,
		children: columns.map((c) => a("div", {
			role: "columnheader",
			class: c.right ? "right" : void 0,
			"aria-sort": c.id !== by ? void 0 : down ? "descending" : "ascending",
			children: c.sort ? a("button", {
				type: "button",
				"aria-label": c.title || c.id,
				onClick: () => click(c),
				children: [c.title, a("span", {
					"aria-hidden": "true",
					class: "arrow",
					children: c.id === by ? down ? "↓" : "↑" : ""
				})]
			}) : c.title || a("span", {
				class: "spoken",
				children: c.id
			})
		}, c.id))
	});
}
function Bar({ open, actions, row }) {
	return a("div", {
		class: "hints",
		children: [
			a("span", {
				"aria-hidden": "true",
				children: [
					a("kbd", { children: "↑" }),
					a("kbd", { children: "↓" }),
					" move"
				]
			}),
			open && a("span", {
				"aria-hidden": "true",
				children: [a("kbd", { children: "↵" }), " open"]
			}),
			actions.map((a$3) => a("button", {
				type: "button",
				disabled: row === void 0 || !(a$3.when?.(row) ?? true),
				onClick: () => row !== void 0 && a$3.run(row),
				children: [
					a("kbd", {
						"aria-hidden": "true",
						children: a$3.key === "Delete" ? "Del" : a$3.key
					}),
					" ",
					a$3.label
				]
			}, a$3.key)),
			a("span", {
				"aria-hidden": "true",
				children: [a("kbd", { children: "?" }), " all keys"]
			})
		]
	});
}
function useSelection(props, ids, box, height) {
	const [id, set] = s("");
	const focus = _("");
	const move = (step) => {
		const at = ids.indexOf(id);
		const next = ids[Math.max(0, Math.min(ids.length - 1, at < 0 ? step > 0 ? 0 : ids.length - 1 : at + step))];
		if (next === void 0 || !box.current) return;
		focus.current = next;
		reveal(box.current, ids.indexOf(next), height);
		set(next);
	};
	d(() => {
		if (!focus.current) return;
		const row = box.current?.querySelector(`[data-id="${CSS.escape(focus.current)}"]`);
		if (!row) return;
		focus.current = "";
		(row.querySelector("a.open") ?? row).focus({ preventScroll: true });
	});
	const page = Math.max(1, Math.floor((box.current?.clientHeight ?? 0) / height) - 2);
	const selected = () => props.rows.get(id);
	useKeys("Lists", [
		{
			key: "j",
			label: "next row",
			run: () => move(1)
		},
		{
			key: "k",
			label: "previous row",
			run: () => move(-1)
		},
		{
			key: "ArrowDown",
			run: () => move(1)
		},
		{
			key: "ArrowUp",
			run: () => move(-1)
		},
		{
			key: "PageDown",
			run: () => move(page)
		},
		{
			key: "PageUp",
			run: () => move(-page)
		},
		{
			key: "Home",
			run: () => move(-1e400)
		},
		{
			key: "End",
			run: () => move(1e400)
		},
		{
			key: "Enter",
			label: "open",
			run: () => {
				const row = selected();
				if (row && props.href) go(props.href(row));
			}
		},
		...(props.actions ?? []).map((a) => ({
			key: a.key,
			label: a.label,
			run: () => {
				const row = selected();
				if (row && (a.when?.(row) ?? true)) a.run(row);
			}
		}))
	]);
	return {
		id,
		set
	};
}
function reveal(box, index, height) {
	const head = box.querySelector(".head")?.offsetHeight ?? 0;
	const top = index * height;
	const room = box.clientHeight - head;
	if (top < box.scrollTop) box.scrollTop = top;
	else if (top + height > box.scrollTop + room) box.scrollTop = top + height - room;
}
function useWidth(element) {
	const [width, setWidth] = s(innerWidth);
	y(() => {
		if (!element.current) return;
		const resized = new ResizeObserver(([entry]) => setWidth(Math.round(entry?.contentRect.width ?? 0)));
		resized.observe(element.current);
		return () => resized.disconnect();
	}, [element.current]);
	return width;
}
// src/screens/nodes.tsx
function nodeKind(node) {
	if (node.State !== "ready") return node.State === "unknown" ? "waiting" : "failed";
	return node.Availability === "active" ? "running" : "off";
}
function nodeWord(node) {
	if (node.State !== "ready") return node.State ?? "unknown";
	return node.Availability === "drain" ? "drained" : node.Availability === "pause" ? "paused" : "ready";
}
function taskCount(node) {
	let sum = 0;
	for (const task of store.tasksOn(node.ID).values()) if (!ended(task) && wanted(task)) sum += 1;
	return sum;
}
var role = (n) => n.Leader ? "leader" : n.Role ?? "worker";
var cpuShare = (n) => (store.nodeLoad.get(n.ID)?.[0] ?? 0) / (n.Cpus || 1);
var memoryShare = (n) => (store.nodeLoad.get(n.ID)?.[1] ?? 0) / (n.Memory || 1);
var COLUMNS$1 = [
	{
		id: "state",
		title: "",
		width: "16px",
		cell: (n) => a(Mark, {
			kind: nodeKind(n),
			label: nodeWord(n)
		}),
		sort: (n) => [
			"failed",
			"waiting",
			"off",
			"running"
		].indexOf(nodeKind(n))
	},
	{
		id: "name",
		title: "Name",
		width: "minmax(8rem, 2fr)",
		cell: (n) => a("b", { children: n.Name }),
		sort: (n) => n.Name
	},
	{
		id: "status",
		title: "State",
		width: "minmax(7rem, 1.5fr)",
		cell: (n) => a(State, { node: n }),
		sort: nodeWord
	},
	{
		id: "role",
		title: "Role",
		width: "5.5rem",
		cell: (n) => a("span", {
			class: n.Role === "manager" ? void 0 : "soft",
			children: role(n)
		}),
		sort: (n) => [
			"leader",
			"manager",
			"observer",
			"worker"
		].indexOf(role(n))
	},
	{
		id: "tasks",
		title: "Tasks",
		width: "4rem",
		right: true,
		first: -1,
		cell: (n) => taskCount(n),
		sort: taskCount
	},
	{
		id: "cpu",
		title: "CPU",
		width: "9rem",
		drop: 1,
		first: -1,
		cell: (n) => store.nodeLoad.has(n.ID) && a(Meter, {
			share: cpuShare(n),
			text: percent(cpuShare(n))
		}),
		sort: cpuShare
	},
	{
		id: "memory",
		title: "Memory",
		width: "12rem",
		first: -1,
		drop: 3,
		cell: (n) => store.nodeLoad.has(n.ID) && a(Meter, {
			share: memoryShare(n),
			text: `${bytes(store.nodeLoad.get(n.ID)?.[1] ?? 0)} of ${bytes(n.Memory ?? 0)}`
		}),
		sort: memoryShare
	},
	{
		id: "address",
		title: "Address",
		width: "minmax(7rem, 1fr)",
		drop: 5,
		cell: (n) => a("span", {
			class: "soft",
			children: n.Address
		}),
		sort: (n) => n.Address ?? ""
	},
	{
		id: "version",
		title: "Version",
		width: "5rem",
		drop: 4,
		cell: (n) => a("span", {
			class: "soft",
			children: n.Version
		}),
		sort: (n) => n.Version ?? ""
	}
];
function State({ node }) {
	const kind = nodeKind(node);
	if (kind === "running") return a("span", {
		class: "soft",
		children: "ready"
	});
	return a("span", {
		class: kind === "off" ? void 0 : kind,
		children: [nodeWord(node), node.State !== "ready" && a($, { children: [" for ", a(Ago, {
			time: node.Since,
			ago: false
		})] })]
	});
}
var ACTIONS$1 = [
	{
		key: "d",
		label: "drain",
		run: (n) => setAvailability(n, "drain"),
		when: (n) => n.Availability !== "drain"
	},
	{
		key: "p",
		label: "pause",
		run: (n) => setAvailability(n, "pause"),
		when: (n) => n.Availability !== "pause"
	},
	{
		key: "a",
		label: "activate",
		run: (n) => setAvailability(n, "active"),
		when: (n) => n.Availability !== "active"
	},
	{
		key: "Delete",
		label: "remove",
		run: removeNode,
		when: (n) => n.State !== "ready"
	}
];
function addHost() {
	openDialog("Add a host", (close) => a($, { children: [
		a("h2", { children: "Add a host" }),
		a("p", { children: "Install Skep on it over SSH and let it join:" }),
		a(Copy, { text: "skep host add root@10.0.0.2" }),
		a("p", { children: "Or print the command to run on a host that already has an engine:" }),
		a(Copy, { text: "docker swarm join-token worker" }),
		a("div", {
			class: "buttons",
			children: a("button", {
				type: "button",
				ref: first,
				onClick: close,
				children: "Close"
			})
		})
	] }));
}
function Nodes() {
	const version = useStore("Nodes", "Tasks", "Load");
	return a(List, {
		name: "nodes",
		rows: store.Nodes,
		version,
		columns: COLUMNS$1,
		sort: "role",
		urgent: (n) => n.State !== "ready",
		href: (n) => href("nodes", n.Name),
		label: (n) => n.Name,
		actions: mayChange() ? ACTIONS$1 : [],
		tools: mayChange() && a("button", {
			type: "button",
			onClick: addHost,
			children: "Add a host…"
		}),
		fields: (n) => ({
			name: n.Name,
			role: role(n),
			state: [nodeWord(n), n.State ?? ""],
			address: n.Address ?? "",
			version: n.Version ?? "",
			label: Object.entries(n.Labels ?? {}).map(([k, v]) => `${k}=${v}`)
		}),
		hint: "Filter: name, label:zone=a",
		small: (n) => a($, { children: [a("span", {
			class: "line1",
			children: [
				a(Mark, {
					kind: nodeKind(n),
					label: ""
				}),
				a("b", { children: n.Name }),
				a("span", {
					class: "soft",
					children: role(n)
				})
			]
		}), a("span", {
			class: "line2",
			children: [
				a(State, { node: n }),
				" · ",
				taskCount(n),
				" tasks",
				store.nodeLoad.has(n.ID) && ` · ${percent(cpuShare(n))} CPU · ${percent(memoryShare(n))} memory`
			]
		})] }),
		empty: a("h1", { children: "No nodes" })
	});
}
// src/service/changes.tsx
function Changes({ list, none }) {
	if (list.length === 0) return a("p", {
		class: "soft",
		children: none
	});
	return a("table", {
		class: "d-changes",
		"aria-label": "Changes",
		children: a("tbody", { children: list.map((c) => a("tr", { children: [a("th", {
			scope: "row",
			children: [!c.name.startsWith(c.group.toLowerCase()) && a("span", {
				class: "faint",
				children: [c.group.toLowerCase(), " "]
			}), c.name]
		}), a("td", { children: [
			c.old && a("del", { children: c.old }),
			c.old && c.new && a("span", {
				class: "faint",
				"aria-hidden": "true",
				children: " → "
			}),
			c.new && a("ins", { children: c.new })
		] })] }, `${c.group} ${c.name}`)) })
	});
}
// src/actions/spec.ts
function at(value, ...path) {
	let found = value;
	for (const name of path) found = found && typeof found === "object" ? found[name] : void 0;
	return found;
}
function text(value) {
	return value === void 0 || value === null ? "" : String(value);
}
function put(value, path, next) {
	const [name = "", ...rest] = path;
	const inner = value[name];
	const object = inner && typeof inner === "object" ? inner : {};
	return {
		...value,
		[name]: rest.length > 0 ? put(object, rest, next) : next
	};
}
function scaled(spec, count) {
	return put(spec, [
		"Mode",
		"Replicated",
		"Replicas"
	], count);
}
function image(spec) {
	return text(at(spec, "TaskTemplate", "ContainerSpec", "Image"));
}
function withImage(spec, name) {
	const changed = put(spec, [
		"TaskTemplate",
		"ContainerSpec",
		"Image"
	], name);
	const placement = at(changed, "TaskTemplate", "Placement");
	if (at(placement, "Platforms") === void 0) return changed;
	const { Platforms: _, ...rest } = placement;
	return put(changed, ["TaskTemplate", "Placement"], rest);
}
function restarted(spec) {
	return put(spec, ["TaskTemplate", "ForceUpdate"], Number(at(spec, "TaskTemplate", "ForceUpdate") ?? 0) + 1);
}
function withLabel(spec, name, value) {
	const { [name]: _, ...others } = spec["Labels"] ?? {};
	return {
		...spec,
		Labels: value ? {
			...others,
			[name]: value
		} : others
	};
}
function shortImage(name) {
	return name.replace(/@sha256:[0-9a-f]+$/, "");
}
function tagged(name) {
	const last = name.slice(name.lastIndexOf("/") + 1);
	return /[:@]/.test(last) ? name : `${name}:latest`;
}
// src/service/facts.ts
var DEFAULT_PERIOD = 5e9;
function period(nanoseconds) {
	let rest = Math.round(Number(nanoseconds ?? 0) / 1e6);
	if (!rest) return "0 s";
	const parts = [];
	for (const [size, unit] of [
		[36e5, "h"],
		[6e4, "min"],
		[1e3, "s"],
		[1, "ms"]
	]) {
		const whole = Math.floor(rest / size);
		if (whole) parts.push(`${whole} ${unit}`);
		rest -= whole * size;
	}
	return parts.join(" ");
}
var Reader = class {
	facts = [];
	rest;
	constructor(spec) {
		this.rest = structuredClone(spec);
	}
	take(...path) {
		const name = path.pop() ?? "";
		const parent = at(this.rest, ...path);
		const value = parent?.[name];
		if (parent && typeof parent === "object") delete parent[name];
		return value;
	}
	list(...path) {
		const value = this.take(...path);
		return Array.isArray(value) ? value : [];
	}
	map(...path) {
		const value = this.take(...path);
		return value && typeof value === "object" ? Object.entries(value).map(([k, v]) => [k, text(v)]) : [];
	}
	add(group, name, value) {
		const shown = text(value);
		if (shown !== "") this.facts.push({
			group,
			name,
			value: shown
		});
	}
};
function facts(spec, network = (id) => id) {
	const r = new Reader(spec);
	container(r);
	scale(r);
	access(r, network);
	resources(r);
	files(r);
	rollout(r, "Update", "UpdateConfig");
	rollout(r, "Rollback", "RollbackConfig");
	health(r);
	for (const [name, value] of r.map("Labels")) r.add("Labels", name, value || "\"\"");
	for (const [name, value] of r.map("TaskTemplate", "ContainerSpec", "Labels")) r.add("Container labels", name, value || "\"\"");
	r.take("TaskTemplate", "ForceUpdate");
	if (at(r.rest, "TaskTemplate", "Runtime") === "container") r.take("TaskTemplate", "Runtime");
	if (at(r.rest, "TaskTemplate", "ContainerSpec", "Isolation") === "default") r.take("TaskTemplate", "ContainerSpec", "Isolation");
	r.take("Name");
	others(r, r.rest, "");
	return r.facts;
}
var CONTAINER = ["TaskTemplate", "ContainerSpec"];
function container(r) {
	const take = (name) => r.take(...CONTAINER, name);
	const group = "Container";
	r.add(group, "image", shortImage(text(take("Image"))));
	r.add(group, "command", words(r.list(...CONTAINER, "Command")));
	r.add(group, "arguments", words(r.list(...CONTAINER, "Args")));
	r.add(group, "working directory", take("Dir"));
	r.add(group, "user", take("User"));
	r.add(group, "hostname", take("Hostname"));
	r.add(group, "init process", take("Init"));
	r.add(group, "read-only", take("ReadOnly") === true ? "yes" : "");
	r.add(group, "terminal", take("TTY") === true ? "yes" : "");
	r.add(group, "stop signal", take("StopSignal"));
	const grace = take("StopGracePeriod");
	r.add(group, "stop grace period", grace === void 0 ? "" : period(grace));
	for (const entry of r.list(...CONTAINER, "Env")) {
		const [name = "", ...value] = text(entry).split("=");
		r.add("Environment", name, value.join("=") || "\"\"");
	}
}
function words(list) {
	return list.map((w) => quote(text(w))).join(" ");
}
function scale(r) {
	const group = "Scale";
	const mode = r.take("Mode") ?? {};
	if (mode["Global"]) r.add(group, "mode", "global: one task on every node");
	else if (mode["GlobalJob"]) r.add(group, "mode", "global job: once on every node");
	else if (mode["ReplicatedJob"]) {
		r.add(group, "mode", "job");
		r.add(group, "completions", at(mode, "ReplicatedJob", "TotalCompletions") ?? 1);
		r.add(group, "max concurrent", at(mode, "ReplicatedJob", "MaxConcurrent"));
	} else r.add(group, "replicas", at(mode, "Replicated", "Replicas") ?? 1);
	const placement = (name) => r.list("TaskTemplate", "Placement", name);
	for (const rule of placement("Constraints")) r.add(group, `constraint ${text(rule).split(/\s*[!=]=/)[0]}`, rule);
	const spread = placement("Preferences").map((p) => at(p, "Spread", "SpreadDescriptor")).filter(Boolean);
	r.add(group, "spread over", spread.join(", then "));
	r.add(group, "max replicas per node", r.take("TaskTemplate", "Placement", "MaxReplicas") || "");
	r.take("TaskTemplate", "Placement", "Platforms");
	const policy = r.take("TaskTemplate", "RestartPolicy") ?? {};
	const condition = text(policy["Condition"] || "any");
	const job = mode["ReplicatedJob"] || mode["GlobalJob"];
	const attempts = policy["MaxAttempts"] ? `, ${policy["MaxAttempts"]} times at most` : "";
	const window = policy["Window"] ? ` in ${period(policy["Window"])}` : "";
	const names = {
		any: "always",
		"on-failure": "after a failure",
		none: "never"
	};
	if (!job || policy["Condition"]) {
		const delay = condition === "none" ? "" : `, after ${period(policy["Delay"] ?? DEFAULT_PERIOD)}`;
		r.add(group, "restart", (names[condition] ?? condition) + delay + attempts + window);
	}
}
function access(r, network) {
	const group = "Network";
	for (const port of r.list("EndpointSpec", "Ports")) {
		const protocol = text(at(port, "Protocol") || "tcp");
		const host = at(port, "PublishMode") === "host" ? " on the task's node only" : "";
		r.add(group, `port ${text(at(port, "TargetPort"))}/${protocol}`, `published as ${text(at(port, "PublishedPort") || "a free port")}${host}`);
	}
	const mode = r.take("EndpointSpec", "Mode");
	if (mode && mode !== "vip") r.add(group, "addresses in DNS", mode === "dnsrr" ? "one for each task" : mode);
	for (const entry of [...r.list("TaskTemplate", "Networks"), ...r.list("Networks")]) {
		const aliases = at(entry, "Aliases");
		r.add(group, `network ${network(text(at(entry, "Target")))}`, Array.isArray(aliases) && aliases.length > 0 ? `as ${aliases.join(", ")}` : "connected");
	}
	for (const host of r.list(...CONTAINER, "Hosts")) r.add(group, `host ${text(host).split(/\s+/)[1] ?? ""}`, text(host).split(/\s+/)[0]);
}
function resources(r) {
	for (const [key, word] of [["Reservations", "reservation"], ["Limits", "limit"]]) {
		const cpus = Number(r.take("TaskTemplate", "Resources", key, "NanoCPUs") ?? 0) / 1e9;
		const memory = Number(r.take("TaskTemplate", "Resources", key, "MemoryBytes") ?? 0);
		if (cpus) r.add("Resources", `CPU ${word}`, `${cpus} ${cpus === 1 ? "core" : "cores"}`);
		if (memory) r.add("Resources", `memory ${word}`, bytes(memory));
	}
}
function files(r) {
	const group = "Files";
	for (const mount of r.list(...CONTAINER, "Mounts")) {
		const source = text(at(mount, "Source") || (at(mount, "Type") === "volume" ? "a new volume" : ""));
		const write = at(mount, "ReadOnly") ? ", read-only" : "";
		r.add(group, `mount ${text(at(mount, "Target"))}`, `${text(at(mount, "Type") || "bind")} ${source.replace(/^(sha256:\w{12})\w+$/, "$1")}`.trim() + write);
	}
	for (const [key, kind] of [["Secrets", "Secret"], ["Configs", "Config"]]) for (const entry of r.list(...CONTAINER, key)) {
		const name = text(at(entry, `${kind}Name`));
		r.add(group, `${kind.toLowerCase()} ${name}`, `as ${text(at(entry, "File", "Name") || name)}`);
	}
}
function rollout(r, group, key) {
	const { Parallelism = 1, Delay = 0, FailureAction = "pause", Monitor, MaxFailureRatio = 0, Order = "stop-first" } = r.take(key) ?? {};
	const pace = Parallelism === 0 ? "all at once" : `${text(Parallelism)} at a time`;
	const order = Order === "start-first" ? "the new task starts first" : "the old task stops first";
	if (pace === "1 at a time" && !Delay && FailureAction === "pause" && !MaxFailureRatio && Order === "stop-first" && (!Monitor || Monitor === DEFAULT_PERIOD)) return;
	r.add(group, "parallelism", Delay ? `${pace}, ${period(Delay)} apart` : pace);
	r.add(group, "order", order);
	r.add(group, "on failure", FailureAction);
	r.add(group, "max failure ratio", MaxFailureRatio ? `${Math.round(Number(MaxFailureRatio) * 100)}%` : "");
	r.add(group, "monitoring period", period(Monitor || DEFAULT_PERIOD));
}
function health(r) {
	const check = r.take(...CONTAINER, "Healthcheck");
	if (!check) return;
	const test = Array.isArray(check["Test"]) ? check["Test"] : [];
	r.add("Health check", "command", test[0] === "NONE" ? "none" : test[0] === "CMD-SHELL" ? test[1] : words(test.slice(1)));
	for (const [key, name] of [
		["Interval", "interval"],
		["Timeout", "timeout"],
		["StartPeriod", "start period"],
		["StartInterval", "start interval"]
	]) if (check[key]) r.add("Health check", name, period(check[key]));
	r.add("Health check", "retries", check["Retries"] || "");
}
function others(r, value, path) {
	if (value === null || value === void 0 || value === "" || value === 0 || value === false) return;
	if (typeof value !== "object") return r.add("Other", path, value);
	if (Array.isArray(value)) {
		if (value.length > 0) r.add("Other", path, value.every((v) => typeof v === "string") ? value.join(", ") : JSON.stringify(value));
		return;
	}
	for (const [name, inner] of Object.entries(value)) others(r, inner, path ? `${path}.${name}` : name);
}
function changes(old, next) {
	const key = (f) => `${f.group}\0${f.name}`;
	const before = new Map(old.map((f) => [key(f), f]));
	const after = new Set(next.map(key));
	const out = [];
	for (const fact of next) {
		const was = before.get(key(fact))?.value ?? "";
		if (was !== fact.value) out.push({
			group: fact.group,
			name: fact.name,
			old: was,
			new: fact.value
		});
	}
	for (const fact of old) if (!after.has(key(fact))) out.push({
		group: fact.group,
		name: fact.name,
		old: fact.value,
		new: ""
	});
	return out;
}
// src/actions/update.ts
function inspect(id, signal) {
	return get(`/services/${encodeURIComponent(id)}`, signal);
}
async function send(service, spec, rollback = "") {
	const query = `version=${service.Version.Index}&registryAuthFrom=spec${rollback}`;
	await call("POST", `/services/${service.ID}/update?${query}`, spec);
}
async function change(id, edit) {
	const service = await inspect(id);
	await send(service, await edit(service.Spec));
	return service;
}
async function rollBackNow(id) {
	const service = await inspect(id);
	await send(service, service.Spec, "&rollback=previous");
	return service;
}
async function offerUndo(row, text, before) {
	let after;
	try {
		after = JSON.stringify((await inspect(row.ID)).Spec);
	} catch {
		return toast(text);
	}
	const undo = async () => {
		const now = await inspect(row.ID);
		if (JSON.stringify(now.Spec) !== after) throw new Error(`${row.Name} has changed since. Nothing was undone.`);
		await send(now, before.Spec);
		toast(`${row.Name}: the previous settings are restored.`);
	};
	toast(text, { action: {
		label: "Undo",
		run: () => void undo().catch((e) => toast(String(e.message ?? e), { bad: true }))
	} });
}
async function pinned(spec, name) {
	const full = tagged(name);
	if (full.includes("@")) return {
		spec: withImage(spec, full),
		warning: ""
	};
	try {
		const digest = at(await get(`/distribution/${full.split("/").map(encodeURIComponent).join("/")}/json`), "Descriptor", "digest");
		if (typeof digest === "string" && digest.startsWith("sha256:")) return {
			spec: withImage(spec, `${full}@${digest}`),
			warning: ""
		};
	} catch {}
	const now = image(withImage(spec, full));
	return {
		spec: withImage(spec, full),
		warning: `No registry reported a digest for ${now}. Nodes may run different versions of it.`
	};
}
// src/actions/service.tsx
var MAX_FORECAST = 1e4;
var ScaleNote = later$1(details$1, (m) => m.ScaleNote, true);
function canScale(row) {
	return (row.Mode ?? "replicated") === "replicated";
}
function scaleService(row, wanted) {
	openDialog(`Scale ${row.Name}`, (close) => a(Scale, {
		row,
		close,
		wanted: wanted ?? row.Replicas ?? 0
	}));
}
function Scale({ row, close, wanted }) {
	const [input, setInput] = s(String(wanted));
	const now = store.Services.get(row.ID)?.Replicas ?? 0;
	const next = /^\d{1,6}$/.test(input) ? Number(input) : void 0;
	const run = async () => {
		if (next === void 0) return;
		const before = await change(row.ID, (spec) => scaled(spec, next));
		await offerUndo(row, `${row.Name} is set to ${count(next, "replica")}, before ${now}.`, before);
	};
	const step = (by) => setInput(String(Math.max(0, (next ?? now) + by)));
	return a(Confirm, {
		title: `Scale ${row.Name}`,
		label: "Scale",
		close,
		run,
		disabled: next === void 0 || next === now,
		command: docker("service", "scale", `${row.Name}=${next ?? now}`),
		children: [
			a("div", {
				class: "d-scale",
				children: [
					a("label", {
						class: "field",
						children: [a("span", { children: ["Replicas, now ", now] }), a("input", {
							inputMode: "numeric",
							value: input,
							onInput: (e) => setInput(e.currentTarget.value.trim()),
							ref: first,
							autocomplete: "off"
						})]
					}),
					a("button", {
						type: "button",
						"aria-label": "One less",
						onClick: () => step(-1),
						children: "−"
					}),
					a("button", {
						type: "button",
						"aria-label": "One more",
						onClick: () => step(1),
						children: "+"
					})
				]
			}),
			a(ScaleNote, { id: row.ID }),
			next !== void 0 && next > MAX_FORECAST ? a("p", {
				class: "soft",
				children: [
					"There are no forecasts for more than ",
					count(MAX_FORECAST, "replica"),
					"."
				]
			}) : a(Preview, { request: next === void 0 || next === now ? void 0 : {
				Service: row.ID,
				Replicas: next
			} })
		]
	});
}
function WithSpec({ row, children }) {
	const [service, setService] = s();
	const [error, setError] = s("");
	y(() => {
		inspect(row.ID).then(setService, (e) => setError(String(e.message ?? e)));
	}, [row.ID]);
	if (error) return a("p", {
		class: "error",
		role: "alert",
		children: error
	});
	return a($, { children: service ? children(service) : a("p", {
		class: "faint",
		"aria-busy": "true",
		children: [
			"Loading ",
			row.Name,
			"…"
		]
	}) });
}
function updateImage(row, wanted) {
	openDialog(`Update the image of ${row.Name}`, (close) => a(WithSpec, {
		row,
		children: (service) => a(Image, {
			row,
			close,
			service,
			wanted: wanted ?? row.Image ?? ""
		})
	}));
}
function Image({ row, close, service, wanted }) {
	const [input, setInput] = s(wanted);
	const name = input.trim();
	const valid = /^\S+$/.test(name);
	const run = async () => {
		let warning = "";
		const before = await change(row.ID, async (spec) => {
			const next = await pinned(spec, name);
			warning = next.warning;
			return next.spec;
		});
		if (warning) toast(warning, { bad: true });
		await offerUndo(row, `${row.Name} is being updated to ${shortImage(tagged(name))}.`, before);
	};
	return a(Confirm, {
		title: `Update the image of ${row.Name}`,
		label: "Update",
		close,
		run,
		disabled: !valid,
		command: docker("service", "update", "--image", name || "IMAGE", row.Name),
		children: [
			a("label", {
				class: "field",
				children: [a("span", { children: ["Image, now ", row.Image] }), a("input", {
					value: input,
					onInput: (e) => setInput(e.currentTarget.value),
					ref: first,
					autocomplete: "off",
					spellcheck: false
				})]
			}),
			a(Pace, { service }),
			a(Preview, { request: valid ? {
				Service: row.ID,
				Spec: withImage(service.Spec, tagged(name))
			} : void 0 })
		]
	});
}
function Pace({ service, back = false }) {
	const group = back ? "Rollback" : "Update";
	const of = facts(service.Spec).filter((f) => f.group === group);
	return a("p", {
		class: "soft",
		children: [
			"Tasks are replaced ",
			of.find((f) => f.name === "parallelism")?.value ?? "1 at a time",
			"; ",
			of.find((f) => f.name === "order")?.value ?? "the old task stops first",
			"."
		]
	});
}
function rollBack(row) {
	openDialog(`Roll back ${row.Name}`, (close) => a(WithSpec, {
		row,
		children: (service) => a(Back, {
			row,
			close,
			service
		})
	}));
}
function Back({ row, close, service }) {
	const previous = service.PreviousSpec;
	const run = async () => {
		const before = await rollBackNow(row.ID);
		await offerUndo(row, `${row.Name} is being rolled back.`, before);
	};
	const network = (id) => store.Networks.get(id)?.Name ?? id;
	return a(Confirm, {
		title: `Roll back ${row.Name}?`,
		label: "Roll back",
		close,
		run,
		disabled: !previous,
		command: docker("service", "rollback", row.Name),
		children: previous ? a($, { children: [
			a(Changes, {
				list: changes(facts(service.Spec, network), facts(previous, network)),
				none: "The previous settings are the same. Rolling back replaces all tasks."
			}),
			a(Pace, {
				service,
				back: true
			}),
			a(Preview, { request: {
				Service: row.ID,
				Spec: previous
			} })
		] }) : a("p", { children: [row.Name, " has not been updated yet, so there is nothing to return to."] })
	});
}
function restartService(row) {
	openDialog(`Restart ${row.Name}`, (close) => a(WithSpec, {
		row,
		children: (service) => a(Confirm, {
			title: `Restart ${row.Name}?`,
			label: "Restart",
			close,
			command: docker("service", "update", "--force", row.Name),
			run: async () => {
				await change(row.ID, restarted);
				toast(`${row.Name} is being restarted.`);
			},
			children: [
				a("p", { children: "All tasks are replaced by new ones with the same settings." }),
				a(Pace, { service }),
				a(Preview, { request: {
					Service: row.ID,
					Spec: restarted(service.Spec)
				} })
			]
		})
	}));
}
function removeService(row, then) {
	const running = [...store.tasksOf(row.ID).values()].filter((t) => t.State === "running").length;
	openDialog(`Remove ${row.Name}`, (close) => a(Confirm, {
		title: `Remove ${row.Name}?`,
		label: "Remove",
		danger: true,
		close,
		command: docker("service", "rm", row.Name),
		typed: running > 0 ? row.Name : void 0,
		run: async () => {
			await call("DELETE", `/services/${row.ID}`);
			toast(`${row.Name} is removed.`);
			then?.();
		},
		children: [a("p", { children: running > 0 ? `${count(running, "running task")} will be stopped. This cannot be undone.` : "The service has no running tasks. This cannot be undone." }), a(Preview, { request: {
			Service: row.ID,
			Remove: true
		} })]
	}));
}
// src/terminal/open.ts
function terminalUrl(task) {
	return href("terminal", task);
}
function openTerminal(task) {
	window.open(terminalUrl(task), `skep-shell-${task}`);
}
// src/parts/spark.tsx
var WIDTH = 48;
var HEIGHT = 16;
function Spark({ values }) {
	if (values.length < 3) return null;
	const top = Math.max(.1, 1.25 * Math.max(...values));
	const points = values.map((v, i) => `${(i / (values.length - 1) * WIDTH).toFixed(1)},${(15 - v / top * 14).toFixed(1)}`);
	return a("svg", {
		class: "spark",
		width: WIDTH,
		height: HEIGHT,
		viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
		"aria-hidden": "true",
		children: a("polyline", { points: points.join(" ") })
	});
}
// src/screens/services.tsx
var Traits = later$1(details$1, (m) => m.ListedTraits, true);
var COLUMNS = [
	{
		id: "state",
		title: "",
		width: "16px",
		cell: (s) => a(Mark, { kind: store.summary(s.ID).kind }),
		sort: (s) => SEVERITY.indexOf(store.summary(s.ID).kind)
	},
	{
		id: "name",
		title: "Name",
		width: "minmax(11rem, 2fr)",
		cell: (s) => a("b", { children: s.Name }),
		sort: (s) => s.Name
	},
	{
		id: "replicas",
		title: "Replicas",
		width: "5.5rem",
		right: true,
		first: -1,
		cell: (s) => a(Replicas, { summary: store.summary(s.ID) }),
		sort: (s) => store.summary(s.ID).target
	},
	{
		id: "condition",
		title: "State",
		width: "minmax(14rem, 5fr)",
		cell: (s) => a(Condition, { service: s }),
		sort: (s) => trouble(store.summary(s.ID)) || "~"
	},
	{
		id: "updated",
		title: "Last update",
		width: "7.5rem",
		first: -1,
		drop: 2,
		cell: (s) => a(Ago, { time: s.Updated }),
		sort: (s) => s.Updated ?? 0
	},
	{
		id: "image",
		title: "Image",
		width: "minmax(9rem, 2fr)",
		drop: 4,
		cell: (s) => a("span", {
			class: "soft",
			children: s.Image
		}),
		sort: (s) => s.Image ?? ""
	},
	{
		id: "ports",
		title: "Ports",
		width: "minmax(6rem, 1fr)",
		drop: 5,
		cell: (s) => (s.Ports ?? []).map((p) => p.replace("/tcp", "")).join(", "),
		sort: (s) => s.Ports?.[0] ?? ""
	},
	{
		id: "cpu",
		title: "CPU",
		width: "7.5rem",
		right: true,
		first: -1,
		drop: 3,
		cell: (s) => a(Cpu, { id: s.ID }),
		sort: (s) => store.usage(s.ID)?.[0] ?? -1
	},
	{
		id: "memory",
		title: "Memory",
		width: "5.5rem",
		right: true,
		first: -1,
		drop: 3,
		cell: (s) => a(Memory, { id: s.ID }),
		sort: (s) => store.usage(s.ID)?.[1] ?? -1
	}
];
var ACTIONS = [
	{
		key: "s",
		label: "scale",
		run: (s) => scaleService(s),
		when: canScale
	},
	{
		key: "u",
		label: "update",
		run: (s) => updateImage(s)
	},
	{
		key: "r",
		label: "roll back",
		run: rollBack,
		when: (s) => !!s.CanRollBack
	},
	{
		key: "x",
		label: "shell",
		run: shell
	}
];
var VIEWS = [{
	key: "l",
	label: "logs",
	run: (s) => go(`${href("services", s.Name)}?tab=logs`)
}, {
	key: "w",
	label: "why",
	run: (s) => go(`${href("services", s.Name)}?tab=why`)
}];
function shell(service) {
	const task = [...store.tasksOf(service.ID).values()].find((t) => t.State === "running" && wanted(t));
	if (task) openTerminal(task.ID);
	else toast(`No task of ${service.Name} runs at present.`);
}
function Services({ rows = store.Services }) {
	return a(List, {
		name: "services",
		rows,
		version: useStore("Services", "Tasks", "Load"),
		columns: COLUMNS,
		sort: "name",
		urgent: (s) => bad(store.summary(s.ID).kind),
		href: (s) => href("services", s.Name),
		label: (s) => s.Name,
		actions: mayChange() ? [...VIEWS, ...ACTIONS] : VIEWS,
		fields: (s) => ({
			name: s.Name,
			stack: s.Stack ?? "",
			image: s.Image ?? "",
			port: s.Ports ?? [],
			state: states(store.summary(s.ID))
		}),
		hint: "Filter: name, state:bad, stack:shop",
		small: (s) => a(Small, { service: s }),
		empty: a(FirstService, {})
	});
}
function states(s) {
	return [
		WORDS[s.kind],
		bad(s.kind) ? "bad" : "ok",
		s.update ? "updating" : ""
	];
}
function Replicas({ summary }) {
	return a("span", {
		class: summary.running < summary.target ? "strong" : void 0,
		children: [
			summary.running,
			"/",
			summary.target
		]
	});
}
function Cpu({ id }) {
	const usage = store.usage(id);
	return usage ? a($, { children: [
		a(Spark, { values: store.history.get(id) ?? [] }),
		" ",
		a("span", {
			class: "figure",
			children: percent(usage[0])
		})
	] }) : a("span", {
		class: "faint",
		children: "–"
	});
}
function Memory({ id }) {
	const usage = store.usage(id);
	return usage ? a($, { children: bytes(usage[1]) }) : a("span", {
		class: "faint",
		children: "–"
	});
}
function Condition({ service }) {
	const s = store.summary(service.ID);
	const reason = trouble(s);
	if (s.update) return a(News, { service });
	return reason ? a("span", {
		class: s.kind,
		title: reason,
		children: reason
	}) : a(Traits, { id: service.ID });
}
function News({ service }) {
	const s = store.summary(service.ID);
	if (!s.update) return null;
	const word = s.update.paused ? "update paused" : s.update.back ? "rolling back" : "updating";
	return a("span", {
		class: "news",
		children: [a("progress", {
			value: s.update.done,
			max: s.target || 1,
			"aria-label": word
		}), a("span", {
			class: s.update.paused ? "failed" : "starting",
			children: [
				word,
				", ",
				s.update.done,
				" of ",
				s.target
			]
		})]
	});
}
function Small({ service }) {
	const s = store.summary(service.ID);
	return a($, { children: [a("span", {
		class: "line1",
		children: [
			a(Mark, { kind: s.kind }),
			a("b", { children: service.Name }),
			a(Replicas, { summary: s })
		]
	}), a("span", {
		class: "line2",
		children: s.update ? a(News, { service }) : bad(s.kind) ? a("span", {
			class: s.kind,
			children: trouble(s)
		}) : a(Traits, {
			id: service.ID,
			fallback: service.Image
		})
	})] });
}
// src/parts/tabs.tsx
function Tabs({ name, tabs, children }) {
	const open = tabs.find((t) => t.id === param("tab")) ?? tabs[0];
	const select = (tab) => tab && setParams({
		tab: tab === tabs[0] ? "" : tab.id,
		q: "",
		sort: ""
	});
	const keys = (event) => {
		const step = event.key === "ArrowRight" ? 1 : event.key === "ArrowLeft" ? -1 : 0;
		if (!step || !open) return;
		event.preventDefault();
		select(tabs[(tabs.indexOf(open) + step + tabs.length) % tabs.length]);
		const list = event.currentTarget;
		requestAnimationFrame(() => list.querySelector("[aria-selected=true]")?.focus());
	};
	return a($, { children: [a("div", {
		class: "tabs",
		role: "tablist",
		"aria-label": name,
		onKeyDown: keys,
		children: [
			tabs.map((t) => a("button", {
				type: "button",
				role: "tab",
				id: `tab-${t.id}`,
				"aria-selected": t === open,
				"aria-controls": "tab-content",
				tabIndex: t === open ? 0 : -1,
				onClick: () => select(t),
				children: [t.title, t.count !== void 0 && a("span", {
					class: "number",
					children: t.count.toLocaleString("en")
				})]
			}, t.id)),
			a("span", { class: "space" }),
			children
		]
	}), a("div", {
		class: "panel",
		role: "tabpanel",
		id: "tab-content",
		"aria-labelledby": `tab-${open?.id}`,
		children: open?.content()
	}, open?.id)] });
}
// src/screens/this-host.tsx
var GATHER = 300;
var RETRY = 5e3;
function useList(path, type, keyOf, pick) {
	const [state, setState] = s({
		version: 0,
		error: ""
	});
	const load = F(async () => {
		try {
			const rows = new Map(pick(await get(path)).map((row) => [keyOf(row), row]));
			setState((old) => ({
				rows,
				version: old.version + 1,
				error: ""
			}));
		} catch (error) {
			setState((old) => ({
				...old,
				error: error instanceof Error ? error.message : String(error)
			}));
		}
	}, [path]);
	y(() => {
		const abort = new AbortController();
		let timer = 0;
		const soon = (pause) => {
			clearTimeout(timer);
			timer = window.setTimeout(load, pause);
		};
		const follow = async () => {
			load();
			await stream(`/events?filters=${encodeURIComponent(JSON.stringify({ type: [type] }))}`, () => soon(GATHER), abort.signal).catch(() => {});
			if (!abort.signal.aborted) timer = window.setTimeout(follow, RETRY);
		};
		follow();
		return () => {
			abort.abort();
			clearTimeout(timer);
		};
	}, [load]);
	return state;
}
var nameOf = (c) => (c.Names[0] ?? short(c.Id)).replace(/^\//, "");
var portsOf = (c) => [...new Set((c.Ports ?? []).map((p) => `${p.PublicPort ? `${p.PublicPort}:` : ""}${p.PrivatePort}/${p.Type}`))].join(", ");
function kindOf(c) {
	if (c.State === "running") return /unhealthy/.test(c.Status) ? "failed" : "running";
	if (c.State === "restarting") return "starting";
	return c.State === "dead" || c.State === "exited" && !/\((0|137|143)\)/.test(c.Status) ? "failed" : "off";
}
var CONTAINERS = [
	{
		id: "state",
		title: "",
		width: "16px",
		cell: (c) => a(Mark, {
			kind: kindOf(c),
			label: c.State
		}),
		sort: (c) => c.State
	},
	{
		id: "name",
		title: "Name",
		width: "minmax(9rem, 2fr)",
		cell: (c) => a(Name, { container: c }),
		sort: nameOf
	},
	{
		id: "image",
		title: "Image",
		width: "minmax(8rem, 2fr)",
		cell: (c) => a("span", {
			class: "soft",
			children: c.Image.replace(/@sha256:.*/, "")
		}),
		sort: (c) => c.Image
	},
	{
		id: "status",
		title: "State",
		width: "minmax(9rem, 2fr)",
		cell: (c) => c.Status,
		sort: (c) => c.Status
	},
	{
		id: "ports",
		title: "Ports",
		width: "minmax(6rem, 1fr)",
		drop: 3,
		cell: portsOf,
		sort: portsOf
	},
	{
		id: "id",
		title: "ID",
		width: "7.5rem",
		drop: 5,
		cell: (c) => a("code", {
			class: "faint",
			children: short(c.Id)
		})
	}
];
function Name({ container }) {
	const [, name = "", task = ""] = /^(.*?)(\.[a-z0-9]{25})?$/.exec(nameOf(container)) ?? [];
	return a("span", {
		title: nameOf(container),
		children: [a("b", { children: name }), a("span", {
			class: "faint",
			children: task
		})]
	});
}
var IMAGES = [
	{
		id: "name",
		title: "Name",
		width: "minmax(10rem, 3fr)",
		cell: (i) => i.RepoTags?.length ? a("b", { children: i.RepoTags.join(", ") }) : a("span", {
			class: "faint",
			children: "without a name"
		}),
		sort: (i) => i.RepoTags?.[0] ?? "~"
	},
	{
		id: "size",
		title: "Size",
		width: "6rem",
		right: true,
		first: -1,
		cell: (i) => bytes(i.Size),
		sort: (i) => i.Size
	},
	{
		id: "created",
		title: "Built",
		width: "8rem",
		first: -1,
		cell: (i) => a(Ago, { time: i.Created }),
		sort: (i) => i.Created
	},
	{
		id: "id",
		title: "ID",
		width: "7.5rem",
		drop: 2,
		cell: (i) => a("code", {
			class: "faint",
			children: short(i.Id)
		})
	}
];
var VOLUMES = [
	{
		id: "name",
		title: "Name",
		width: "minmax(10rem, 2fr)",
		cell: (v) => a("b", { children: v.Name }),
		sort: (v) => v.Name
	},
	{
		id: "driver",
		title: "Driver",
		width: "6rem",
		cell: (v) => a("span", {
			class: "soft",
			children: v.Driver
		}),
		sort: (v) => v.Driver
	},
	{
		id: "created",
		title: "Created",
		width: "8rem",
		first: -1,
		cell: (v) => a(Ago, { time: v.CreatedAt }),
		sort: (v) => seconds(v.CreatedAt)
	},
	{
		id: "path",
		title: "Directory",
		width: "minmax(10rem, 3fr)",
		drop: 3,
		cell: (v) => a("span", {
			class: "soft",
			children: v.Mountpoint
		}),
		sort: (v) => v.Mountpoint
	}
];
async function act(container, action) {
	try {
		await call("POST", `/containers/${container.Id}/${action}`);
		toast(`${nameOf(container)}: ${action}ed`);
	} catch (error) {
		toast(error instanceof Error ? error.message : String(error), { bad: true });
	}
}
function stop(c) {
	confirmAction({
		title: `Stop ${nameOf(c)}?`,
		label: "Stop",
		command: `docker stop ${nameOf(c)}`,
		run: () => call("POST", `/containers/${c.Id}/stop`)
	});
}
function remove(noun, command, name, path) {
	confirmAction({
		title: `Remove the ${noun} ${name}?`,
		label: "Remove",
		danger: true,
		command: `docker ${command} ${name}`,
		typed: noun === "volume" ? name : void 0,
		run: () => call("DELETE", path)
	});
}
var ofTask = (c) => !!c.Labels?.["com.docker.swarm.task.id"];
var CONTAINER_ACTIONS = [
	{
		key: "s",
		label: "start",
		run: (c) => void act(c, "start"),
		when: (c) => c.State !== "running" && !ofTask(c)
	},
	{
		key: "r",
		label: "restart",
		run: (c) => void act(c, "restart"),
		when: (c) => c.State === "running" && !ofTask(c)
	},
	{
		key: "t",
		label: "stop",
		run: stop,
		when: (c) => c.State === "running" && !ofTask(c)
	},
	{
		key: "Delete",
		label: "remove",
		run: (c) => remove("container", "rm", nameOf(c), `/containers/${c.Id}`),
		when: (c) => !ofTask(c)
	}
];
var IMAGE_ACTIONS = [{
	key: "Delete",
	label: "remove",
	run: (i) => remove("image", "rmi", i.RepoTags?.[0] ?? short(i.Id), `/images/${encodeURIComponent(i.RepoTags?.[0] ?? i.Id)}`)
}];
var VOLUME_ACTIONS = [{
	key: "Delete",
	label: "remove",
	run: (v) => remove("volume", "volume rm", v.Name, `/volumes/${encodeURIComponent(v.Name)}`)
}];
var NO_CONTAINERS = new Map();
function ThisHost() {
	const containers = useList("/containers/json?all=1", "container", (c) => c.Id, (body) => body);
	const images = useList("/images/json", "image", (i) => i.Id, (body) => body);
	const volumes = useList("/volumes", "volume", (v) => v.Name, (body) => body.Volumes ?? []);
	const change = isAdmin();
	const error = containers.error || images.error || volumes.error;
	const busy = (list, content) => list.rows ? content() : a("div", {
		class: "empty",
		"aria-busy": !error
	});
	return a($, { children: [error && a("p", {
		class: "notice bad",
		role: "alert",
		children: error
	}), a(Tabs, {
		name: "Objects of this host",
		tabs: [
			{
				id: "containers",
				title: "Containers",
				count: containers.rows?.size,
				content: () => busy(containers, () => a(List, {
					name: "containers",
					rows: containers.rows ?? NO_CONTAINERS,
					version: containers.version,
					columns: CONTAINERS,
					sort: "name",
					urgent: (c) => kindOf(c) === "failed",
					actions: change ? CONTAINER_ACTIONS : [],
					fields: (c) => ({
						name: nameOf(c),
						image: c.Image,
						state: c.State,
						port: portsOf(c)
					}),
					hint: "Filter: name, state:running",
					small: (c) => a($, { children: [a("span", {
						class: "line1",
						children: [a(Mark, {
							kind: kindOf(c),
							label: c.State
						}), a("b", { children: nameOf(c) })]
					}), a("span", {
						class: "line2",
						children: [
							c.Status,
							" · ",
							c.Image
						]
					})] }),
					empty: a($, { children: [
						a("h1", { children: "No containers yet" }),
						a("p", { children: "Start one with:" }),
						a(Copy, { text: "docker run --detach --publish 8080:80 nginx" })
					] })
				}))
			},
			{
				id: "images",
				title: "Images",
				count: images.rows?.size,
				content: () => busy(images, () => a(List, {
					name: "images",
					rows: images.rows ?? NO_CONTAINERS,
					version: images.version,
					columns: IMAGES,
					sort: "name",
					actions: change ? IMAGE_ACTIONS : [],
					fields: (i) => ({
						name: i.RepoTags ?? [],
						id: i.Id
					}),
					hint: "Filter: name",
					small: (i) => a($, { children: [a("span", {
						class: "line1",
						children: a("b", { children: i.RepoTags?.[0] ?? short(i.Id) })
					}), a("span", {
						class: "line2",
						children: [
							bytes(i.Size),
							" · ",
							a(Ago, { time: i.Created })
						]
					})] }),
					empty: a($, { children: [a("h1", { children: "No images yet" }), a("p", { children: "They are pulled when a container needs them." })] })
				}))
			},
			{
				id: "volumes",
				title: "Volumes",
				count: volumes.rows?.size,
				content: () => busy(volumes, () => a(List, {
					name: "volumes",
					rows: volumes.rows ?? NO_CONTAINERS,
					version: volumes.version,
					columns: VOLUMES,
					sort: "name",
					actions: change ? VOLUME_ACTIONS : [],
					fields: (v) => ({
						name: v.Name,
						driver: v.Driver
					}),
					hint: "Filter: name",
					small: (v) => a($, { children: [a("span", {
						class: "line1",
						children: a("b", { children: v.Name })
					}), a("span", {
						class: "line2",
						children: [
							v.Driver,
							" · ",
							a(Ago, { time: v.CreatedAt })
						]
					})] }),
					empty: a($, { children: [
						a("h1", { children: "No volumes yet" }),
						a("p", { children: "Data that outlives its container. Create one with:" }),
						a(Copy, { text: "docker volume create data" })
					] })
				}))
			}
		]
	})] });
}
// src/screens.tsx
var loadDetails = () => void details$1().catch(() => {});
var NodeScreen = later$1(details$1, (m) => m.NodeScreen);
var ServiceScreen = later$1(details$1, (m) => m.ServiceScreen);
var StacksScreen = later$1(details$1, (m) => m.StacksScreen);
var StackScreen = later$1(details$1, (m) => m.StackScreen);
var Networks = later$1(details$1, (m) => m.Networks);
var Secrets = later$1(details$1, (m) => m.Secrets);
var Configs = later$1(details$1, (m) => m.Configs);
var Events = later$1(details$1, (m) => m.Events);
var LogsScreen = later$1(details$1, (m) => m.LogsScreen);
var Hosts = later$1(details$1, (m) => m.Hosts);
var HostScreen = later$1(details$1, (m) => m.HostScreen);
var Volumes = later$1(details$1, (m) => m.Volumes);
var VolumeScreen = later$1(details$1, (m) => m.VolumeScreen);
var Failures = later$1(details$1, (m) => m.Failures);
var SCREENS = [
	{
		path: "",
		title: "Cluster",
		list: Cluster,
		key: "c",
		nav: true,
		phone: true
	},
	{
		path: "services",
		title: "Services",
		list: () => a(Services, {}),
		item: ({ path }) => a(ServiceScreen, { name: path[0] ?? "" }),
		key: "s",
		nav: true,
		phone: true,
		count: () => store.Services.size
	},
	{
		path: "stacks",
		title: "Stacks",
		list: StacksScreen,
		item: ({ path }) => a(StackScreen, { name: path[0] ?? "" }),
		key: "t",
		nav: true
	},
	{
		path: "nodes",
		title: "Nodes",
		list: Nodes,
		item: NodeScreen,
		key: "n",
		nav: true,
		phone: true,
		count: () => store.Nodes.size
	},
	{
		path: "hosts",
		title: "Host names",
		list: Hosts,
		item: ({ path }) => a(HostScreen, { address: path.join("/") }),
		key: "o",
		nav: true
	},
	{
		path: "volumes",
		title: "Volumes",
		list: Volumes,
		item: ({ path }) => a(VolumeScreen, { name: path[0] ?? "" }),
		key: "v",
		nav: true
	},
	{
		path: "networks",
		title: "Networks",
		list: Networks,
		key: "w",
		nav: true
	},
	{
		path: "secrets",
		title: "Secrets",
		list: Secrets,
		key: "p",
		nav: true
	},
	{
		path: "configs",
		title: "Configs",
		list: Configs,
		key: "f",
		nav: true
	},
	{
		path: "events",
		title: "Events",
		list: Events,
		key: "e",
		nav: true,
		phone: true,
		alone: true
	},
	{
		path: "this-host",
		title: "This host",
		list: ThisHost,
		key: "h",
		nav: true,
		alone: true
	},
	{
		path: "logs",
		title: "Logs",
		list: LogsScreen
	},
	{
		path: "failures",
		title: "Hosts that may not fail",
		list: Failures
	}
];
// src/actions/words.ts
var none = (rest) => rest.length === 0 ? "" : void 0;
var COMMANDS = [
	{
		verb: "scale",
		words: ["scale"],
		kind: "service",
		changes: true,
		label: (n, v) => v ? `Scale ${n} to ${v}` : `Scale ${n}…`,
		value: (r) => r.length === 0 ? "" : r.length === 1 && /^\d{1,6}$/.test(r[0] ?? "") ? r[0] : void 0
	},
	{
		verb: "logs",
		words: ["logs", "log"],
		kind: "service",
		changes: false,
		label: (n) => `Logs of ${n}`
	},
	{
		verb: "why",
		words: ["why", "explain"],
		kind: "service",
		changes: false,
		label: (n) => `Why ${n} is in its present state`
	},
	{
		verb: "shell",
		words: [
			"shell",
			"exec",
			"sh"
		],
		kind: "service",
		changes: true,
		label: (n) => `Shell in ${n}`
	},
	{
		verb: "update",
		words: ["update", "image"],
		kind: "service",
		changes: true,
		label: (n, v) => v ? `Update ${n} to ${v}…` : `Update the image of ${n}…`,
		value: (r) => r.length <= 1 ? r[0] ?? "" : void 0
	},
	{
		verb: "restart",
		words: ["restart"],
		kind: "service",
		changes: true,
		label: (n) => `Restart ${n}…`
	},
	{
		verb: "rollback",
		words: ["rollback", "revert"],
		kind: "service",
		changes: true,
		label: (n) => `Roll back ${n}…`
	},
	{
		verb: "remove",
		words: [
			"remove",
			"rm",
			"delete"
		],
		kind: "service",
		changes: true,
		label: (n) => `Remove ${n}…`
	},
	{
		verb: "drain",
		words: ["drain"],
		kind: "node",
		changes: true,
		label: (n) => `Drain ${n}…`
	},
	{
		verb: "pause",
		words: ["pause"],
		kind: "node",
		changes: true,
		label: (n) => `Pause ${n}…`
	},
	{
		verb: "activate",
		words: [
			"activate",
			"active",
			"resume"
		],
		kind: "node",
		changes: true,
		label: (n) => `Activate ${n}…`
	}
];
var MAX = 12;
var SHORT = [
	"logs",
	"scale",
	"why",
	"shell",
	"drain"
];
function score(name, text) {
	if (!text) return 1;
	const lower = name.toLowerCase();
	const own = lower.slice(lower.indexOf("_") + 1);
	if (lower === text || own === text) return 6;
	if (own.startsWith(text)) return 5;
	if (lower.startsWith(text)) return 4;
	if (lower.includes(text)) return 3;
	let at = -1;
	for (const letter of text) {
		at = lower.indexOf(letter, at + 1);
		if (at < 0) return 0;
	}
	return 1;
}
function best(targets, text) {
	return targets.map((t) => ({
		t,
		s: score(t.name, text)
	})).filter(({ s }) => s > 0).sort((a, b) => b.s - a.s || compare(a.t.name, b.t.name)).slice(0, MAX).map(({ t }) => t);
}
function offers(command, targets, words, may) {
	if (command.changes && !may) return [];
	const [name = "", ...rest] = words;
	const value = (command.value ?? none)(rest);
	if (value === void 0) return [];
	return best(targets.filter((t) => t.kind === command.kind), name.toLowerCase()).filter((t) => command.verb !== "scale" || t.replicas !== void 0).map((target) => {
		const arrow = command.verb === "scale" && value ? `Scale ${target.name} ${target.replicas} → ${value}` : command.label(target.name, value);
		return {
			verb: command.verb,
			target,
			label: arrow,
			...value ? { value } : {}
		};
	});
}
function find(text, targets, may) {
	const words = text.trim().replace(/^(?:docker|skep)\s+/i, "").replace(/^(?:service|node)\s+/i, "").replace(/^roll back\b/i, "rollback").split(/[\s=]+/).filter(Boolean);
	const [first = ""] = words;
	const word = first.toLowerCase();
	const typed = COMMANDS.filter((c) => c.words.includes(word)).flatMap((c) => offers(c, targets, words.slice(1), may));
	const last = words.at(-1)?.toLowerCase() ?? "";
	const turned = words.length === 2 ? COMMANDS.filter((c) => c.words.includes(last)).flatMap((c) => offers(c, targets, [first], may)) : [];
	const found = best(targets, words.join(" ").toLowerCase()).map((target) => ({
		verb: "open",
		target,
		label: target.name
	}));
	const top = word ? found[0]?.target : void 0;
	const more = top ? COMMANDS.filter((c) => SHORT.includes(c.verb) && c.kind === top.kind).flatMap((c) => offers(c, [top], [top.name], may)) : [];
	const objects = [
		...found.slice(0, 1),
		...more,
		...found.slice(1)
	];
	return [
		...typed,
		...turned,
		...objects
	].slice(0, MAX);
}
// src/actions/palette.tsx
var MAC = /Mac|iPhone|iPad/.test(navigator.platform);
function Palette() {
	useKeys("Everywhere", [{
		key: "mod+k",
		label: "find or do anything",
		run: openPalette
	}, {
		key: "?",
		label: "show all keys",
		run: showKeys
	}]);
	return a("button", {
		type: "button",
		class: "d-find",
		"aria-label": "Find or do anything",
		onClick: openPalette,
		children: [
			a("svg", {
				viewBox: "0 0 16 16",
				width: "16",
				height: "16",
				"aria-hidden": "true",
				children: a("path", {
					class: "line",
					d: "M11 11l3 3M7 2.5a4.5 4.5 0 1 1 0 9a4.5 4.5 0 0 1 0-9z"
				})
			}),
			a("span", { children: "Find or do anything" }),
			a("kbd", { children: [MAC ? "⌘" : "Ctrl", " K"] })
		]
	});
}
function openPalette() {
	openDialog("Find or do anything", (close) => a(Search, { close }));
}
var ACCESS = "access";
function targets() {
	const services = [...store.Services.values()];
	const stacks = [...new Set(services.map((s) => s.Stack).filter((s) => !!s))];
	return [
		...services.map((s) => {
			const { running, target } = store.summary(s.ID);
			return {
				kind: "service",
				id: s.ID,
				name: s.Name,
				note: `${running}/${target}`,
				replicas: canScale(s) ? s.Replicas ?? 0 : void 0
			};
		}),
		...[...store.Nodes.values()].map((n) => ({
			kind: "node",
			id: n.ID,
			name: n.Name,
			note: n.State ?? ""
		})),
		...stacks.map((name) => ({
			kind: "stack",
			id: name,
			name
		})),
		...[...store.Networks.values()].map((n) => ({
			kind: "network",
			id: n.ID,
			name: n.Name
		})),
		...SCREENS.map((s) => ({
			kind: "screen",
			id: s.path,
			name: s.title
		})),
		...isAdmin() ? [{
			kind: "screen",
			id: ACCESS,
			name: "Access for a team"
		}] : []
	];
}
function Search({ close }) {
	const version = useStore("Services", "Nodes", "Networks");
	const [text, setText] = s("");
	const [at, setAt] = s(0);
	const list = _(null);
	const all = A(targets, [version]);
	const found = A(() => find(text, all, mayChange()), [text, all]);
	const choose = (offer) => {
		if (!offer) return;
		close();
		run(offer);
	};
	const move = (step) => {
		const next = (at + step + found.length) % (found.length || 1);
		setAt(next);
		list.current?.children[next]?.scrollIntoView({ block: "nearest" });
	};
	const keys = (event) => {
		if (event.key === "ArrowDown") move(1);
		else if (event.key === "ArrowUp") move(-1);
		else if (event.key === "Enter") choose(found[at]);
		else return;
		event.preventDefault();
	};
	return a("div", {
		class: "d-palette",
		children: [
			a("input", {
				ref: first,
				role: "combobox",
				"aria-expanded": "true",
				"aria-controls": "d-offers",
				"aria-activedescendant": found.length > 0 ? `d-offer-${at}` : void 0,
				"aria-label": "Name or command",
				placeholder: "A name, or a command such as “scale web 9”",
				value: text,
				autocomplete: "off",
				spellcheck: false,
				onInput: (e) => {
					setText(e.currentTarget.value);
					setAt(0);
				},
				onKeyDown: keys
			}),
			a("ul", {
				id: "d-offers",
				role: "listbox",
				"aria-label": "Results",
				ref: list,
				children: found.map((o, i) => a("li", {
					id: `d-offer-${i}`,
					role: "option",
					"aria-selected": i === at,
					onMouseMove: () => i !== at && setAt(i),
					onClick: () => choose(o),
					children: [a("span", { children: o.label }), a("span", {
						class: "faint",
						children: o.verb === "open" ? `${o.target.kind} ${o.target.note ?? ""}` : ""
					})]
				}, `${o.verb} ${o.target.kind} ${o.target.id}`))
			}),
			found.length === 0 && a("p", {
				class: "soft",
				children: "Nothing has this name."
			})
		]
	});
}
var SCREEN_OF = {
	service: "services",
	node: "nodes",
	stack: "stacks"
};
function run({ verb, target, value }) {
	if (verb === "open") {
		if (target.id === ACCESS) openAccess();
		else if (target.kind === "screen") go(href(target.id));
		else if (target.kind === "network") go(`${href("networks")}?q=${encodeURIComponent(target.name)}`);
		else go(href(SCREEN_OF[target.kind], target.name));
		return;
	}
	const node = store.Nodes.get(target.id);
	if (node) return setAvailability(node, verb === "drain" ? "drain" : verb === "pause" ? "pause" : "active");
	const service = store.Services.get(target.id);
	if (!service) return toast(`${target.name} has been removed.`, { bad: true });
	if (verb === "logs" || verb === "why") go(`${href("services", service.Name)}?tab=${verb}`);
	else if (verb === "scale") scaleService(service, value ? Number(value) : void 0);
	else if (verb === "update") updateImage(service, value);
	else if (verb === "restart") restartService(service);
	else if (verb === "rollback") rollBack(service);
	else if (verb === "remove") removeService(service);
	else if (verb === "shell") shell(service);
}
var NAMES = {
	"mod+k": MAC ? "⌘ K" : "Ctrl K",
	ArrowDown: "↓",
	ArrowUp: "↑",
	Enter: "↵",
	Escape: "Esc",
	" ": "Space",
	Delete: "Del"
};
function showKeys() {
	const groups = new Map();
	for (const group of activeKeys()) {
		const keys = groups.get(group.title) ?? new Map();
		for (const key of group.keys()) if (key.label) keys.set(key.key, key.label);
		groups.set(group.title, keys);
	}
	openDialog("Keys", () => a($, { children: [a("h2", { children: "Keys" }), a("div", {
		class: "d-keys",
		children: [...groups].reverse().map(([title, keys]) => a("section", { children: [a("h3", { children: title }), a("dl", { children: [...keys].map(([key, label]) => a("div", { children: [a("dt", { children: a("kbd", { children: NAMES[key] ?? key }) }), a("dd", { children: label })] }, key)) })] }, title))
	})] }));
}
// src/core/connect.ts
var PAUSES = [
	250,
	1e3,
	2e3,
	4e3,
	8e3,
	15e3
];
var SILENCE = 35e3;
var MIN_REFRESH = 1e3;
var LOST = "The connection to Skep was lost.";
var attempt = 0;
var timer = 0;
var next = true;
var refreshed = -1e3;
var running = false;
addEventListener("online", retryNow);
document.addEventListener("visibilitychange", () => document.hidden || retryNow());
observeSession(() => {
	if (running || !currentSession()) return;
	running = true;
	open(true);
});
function retryNow() {
	if (!timer || store.connection.state !== "lost") return;
	clearTimeout(timer);
	open(next);
}
async function open(fresh) {
	timer = 0;
	if (!currentSession()) {
		running = false;
		return;
	}
	try {
		if (fresh) {
			refreshed = performance.now();
			store.load(await get("/skep/v1/watch/all"));
		}
	} catch (error) {
		if (error instanceof ApiError && error.status === 401) running = false;
		else later(error instanceof Error ? error.message : String(error), true);
		return;
	}
	follow();
}
function follow() {
	let opened = false;
	let ended = false;
	let silence = 0;
	const end = async (restart) => {
		if (ended) return;
		ended = true;
		clearTimeout(silence);
		ws.close();
		if (restart) {
			timer = window.setTimeout(() => void open(true), Math.max(0, refreshed + MIN_REFRESH - performance.now()));
			return;
		}
		store.connect({
			state: "lost",
			retry: now(),
			error: LOST
		});
		later(LOST, !opened && await begin() === "");
	};
	const ws = lineSocket(`/skep/v1/watch?since=${store.index}`, (line) => {
		if (ended) return;
		const change = line;
		clearTimeout(silence);
		silence = window.setTimeout(() => void end(false), SILENCE);
		attempt = 0;
		if (change.Restart || !store.manages && Object.keys(change).length === 0) end(true);
		else store.apply(change);
	});
	ws.addEventListener("open", () => {
		opened = true;
		silence = window.setTimeout(() => void end(false), SILENCE);
		store.connect({ state: "live" });
	});
	ws.addEventListener("close", () => void end(false));
}
function later(error, fresh) {
	const pause = PAUSES[Math.min(attempt, PAUSES.length - 1)] ?? 0;
	attempt += 1;
	next = fresh;
	store.connect({
		state: "lost",
		retry: now() + pause / 1e3,
		error
	});
	timer = window.setTimeout(() => void open(fresh), pause);
}
// src/parts/title.tsx
function Title({ kind, state, name, note, children }) {
	return a("div", {
		class: "title",
		children: [
			a(Mark, {
				kind,
				...state ? { label: state } : {}
			}),
			a("h1", { children: name }),
			note && a("span", {
				class: "soft note",
				children: note
			}),
			a("span", { class: "space" }),
			children
		]
	});
}
function Facts({ facts }) {
	return a("dl", {
		class: "facts",
		children: facts.filter(([, value]) => value || value === 0).map(([name, value]) => a("div", { children: [a("dt", { children: name }), a("dd", { children: value })] }, name))
	});
}
// src/page.tsx
function Page() {
	const [error, setError] = s();
	const [, draw] = s(0);
	y(() => {
		const open = () => void begin().then((error) => {
			setError(error);
			if (error && currentSession()) toast(`The link does not work: ${error}. You are still signed in.`, { bad: true });
		});
		const ends = [observeSession(() => draw((n) => n + 1)), observeLinks(open)];
		open();
		return () => ends.forEach((end) => end());
	}, []);
	if (currentSession()) return a(Frame, {});
	return error === void 0 ? a("main", {
		class: "empty",
		"aria-busy": "true"
	}) : a(NoSession, { error });
}
function NoSession({ error }) {
	const gone = error === UNREACHABLE;
	return a("main", {
		class: "empty",
		children: [
			a("img", {
				src: "/ui/icon.svg",
				width: "40",
				height: "40",
				alt: ""
			}),
			a("h1", { children: gone ? "Skep does not answer" : "This page needs a new link" }),
			a("p", { children: gone ? "The command that served this page has ended. Start it again:" : "Each link works once, in one browser. Get a new one with:" }),
			a(Copy, { text: "skep ui" }),
			!gone && error && error !== "no session" && a("p", {
				class: "faint",
				children: error
			})
		]
	});
}
function Frame() {
	const [first = "", ...rest] = useUrl();
	useStore("Connection", "Managers");
	const loading = !store.swarm;
	y(() => {
		if (!loading) loadDetails();
	}, [loading]);
	const screens = SCREENS.filter((s) => loading || store.manages || s.alone);
	const found = SCREENS.find((s) => s.path === first);
	const screen = loading || store.manages || found?.alone ? found : SCREENS.find((s) => s.path === "this-host");
	useKeys("Everywhere", screens.filter((s) => s.key).map((s) => ({
		key: `g ${s.key}`,
		label: s.title,
		run: () => go(href(s.path))
	})));
	return a($, { children: [
		a("a", {
			class: "skip",
			href: "#main",
			children: "Skip to content"
		}),
		a("header", { children: [
			a("a", {
				class: "brand",
				href: href(""),
				children: [a("img", {
					src: "/ui/icon.svg",
					width: "20",
					height: "20",
					alt: "Skep"
				}), a("b", { children: store.swarm?.Name || "Skep" })]
			}),
			a(Navigation, {
				screens,
				screen,
				item: rest[0]
			}),
			a("span", { class: "space" }),
			a(Palette, {}),
			a(Status, {})
		] }),
		a(Notices, {}),
		a("main", {
			id: "main",
			tabIndex: -1,
			children: loading ? a(Loading, {}) : a(Content, {
				screen,
				rest
			})
		}),
		a(Dialogs, {}),
		a(Toasts, {})
	] });
}
function Navigation({ screens, screen, item }) {
	const troubles = useThrottled(() => problems(store, now()).length, useStore("Services", "Nodes", "Tasks"), [store.swarm]);
	y(() => {
		document.title = (troubles ? `▲${troubles} ` : "") + [
			item ?? screen?.title,
			store.swarm?.Name,
			"Skep"
		].filter(Boolean).join(" · ");
	});
	const all = screens.filter((s) => s.nav);
	const link = (s) => a("a", {
		href: href(s.path),
		class: s.phone || all.length <= 3 ? void 0 : "rare",
		"aria-current": s === screen ? "page" : void 0,
		onClick: closeDialog,
		children: [
			s.title,
			s.count && a("span", {
				class: "number",
				children: s.count().toLocaleString("en")
			}),
			s.path === "" && troubles > 0 && a("span", {
				class: "number failed",
				children: [
					a("span", {
						"aria-hidden": "true",
						children: "▲"
					}),
					troubles,
					a("span", {
						class: "spoken",
						children: " problems"
					})
				]
			})
		]
	}, s.path);
	const menu = () => openDialog("Screens", () => a("nav", {
		class: "menu",
		"aria-label": "All screens",
		children: all.map(link)
	}));
	return a("nav", {
		class: "main-nav",
		"aria-label": "Screens",
		children: [all.map(link), all.length > 3 && a("button", {
			type: "button",
			class: "more",
			onClick: menu,
			children: "More"
		})]
	});
}
function Loading() {
	const c = store.connection;
	if (c.state !== "lost") return a("div", {
		class: "empty",
		"aria-busy": "true",
		children: a("p", {
			class: "faint late",
			children: "Loading…"
		})
	});
	return a("div", {
		class: "empty",
		children: [
			a("h1", { children: "Skep does not answer" }),
			a("p", { children: c.error }),
			a("button", {
				type: "button",
				class: "main",
				onClick: retryNow,
				children: "Try again"
			})
		]
	});
}
function Content({ screen, rest }) {
	if (!store.manages && screen?.path !== "events") return a(Alone, {});
	if (!screen) return a("div", {
		class: "empty",
		children: [a("h1", { children: "There is no such page" }), a("p", { children: a("a", {
			href: href(""),
			children: "Back to the cluster"
		}) })]
	});
	const { list: All, item: One } = screen;
	return rest.length > 0 && One ? a(One, { path: rest }) : a($, { children: [a("h1", {
		class: "spoken",
		children: screen.title
	}), a(All, {})] });
}
function Alone() {
	const swarm = store.swarm;
	return a($, { children: [a("section", {
		class: "notice alone",
		children: swarm?.State === "active" ? a("p", { children: [
			a("b", { children: "This host is a worker." }),
			" Managers know the whole swarm. Open the page on one of them: ",
			(swarm.Managers ?? []).join(", ") || "see skep node ls"
		] }) : swarm?.State === "locked" ? a($, { children: [a("p", { children: [a("b", { children: "The swarm on this host is locked." }), " Unlock it with its key:"] }), a(Copy, { text: "skep swarm unlock" })] }) : swarm?.State === "pending" ? a("p", { children: [
			a("b", { children: "This host is joining a swarm." }),
			" ",
			swarm.Error
		] }) : swarm?.State === "error" ? a("p", { children: [
			a("b", { children: "The swarm on this host does not work." }),
			" ",
			swarm.Error
		] }) : a($, { children: [a("p", { children: [a("b", { children: "This host is not part of a swarm." }), " Start one to run services on several hosts:"] }), a(Copy, { text: "skep swarm init" })] })
	}), a(ThisHost, {})] });
}
var clock = (ms) => new Date(ms).toLocaleTimeString();
function Notices() {
	useStore("Managers", "Connection");
	const [lost, setLost] = s(0);
	const m = store.managers;
	const quorum = m?.Quorum !== false;
	y(() => setLost(quorum ? 0 : Date.now()), [quorum]);
	if (quorum || !m) return null;
	return a("p", {
		class: "notice bad",
		role: "alert",
		children: [
			a("b", { children: [
				m.Total - m.Reachable,
				" of ",
				m.Total,
				" managers cannot be reached."
			] }),
			" Services keep running, but nothing can be changed until a majority answers.",
			lost > 0 && ` Data as of ${clock(lost)}.`
		]
	});
}
function Status() {
	useStore("Connection", "Managers", "Nodes");
	const c = store.connection;
	const m = store.managers;
	const leader = store.Nodes.get(m?.Leader ?? "")?.Name;
	if (c.state === "lost") return a(Lost, {
		retry: c.retry,
		error: c.error
	});
	return a("button", {
		type: "button",
		class: "status",
		onClick: showSession,
		children: [
			currentSession()?.Role === "viewer" && a("span", {
				class: "badge",
				children: "read only"
			}),
			m && store.manages && a("span", {
				class: "managers",
				children: [leader && a("span", {
					class: "leader",
					children: [
						"leader ",
						leader,
						" · "
					]
				}), a("span", {
					class: m.Reachable < m.Total ? "failed" : void 0,
					children: [
						m.Reachable,
						"/",
						m.Total,
						" managers"
					]
				})]
			}),
			a("span", {
				class: "dot",
				"data-state": c.state
			}),
			a("span", { children: c.state })
		]
	});
}
function showSession() {
	openDialog("Connection", (close) => {
		const session = currentSession();
		const m = store.managers;
		const swarm = store.manages;
		return a($, { children: [
			a("h2", { children: "Connection" }),
			a(Facts, { facts: [
				["Swarm", swarm && store.swarm?.Name],
				["Managers", swarm && m && `${m.Reachable} of ${m.Total} reachable`],
				["Leader", swarm && store.Nodes.get(m?.Leader ?? "")?.Name],
				["Access", session?.Role === "viewer" ? "read only" : "everything"],
				["Ends", session?.Until ? moment(seconds(session.Until)) : "with the command that serves this page"]
			] }),
			a("div", {
				class: "buttons",
				children: [
					swarm && isAdmin() && a("button", {
						type: "button",
						onClick: openAccess,
						children: "Access for a team…"
					}),
					a("span", { class: "space" }),
					a("button", {
						type: "button",
						onClick: () => {
							close();
							end();
						},
						children: "End this session"
					}),
					a("button", {
						type: "button",
						ref: first,
						onClick: close,
						children: "Close"
					})
				]
			})
		] });
	});
}
function Lost({ retry, error }) {
	const wait = Math.max(0, Math.ceil(retry - useNow()));
	return a("button", {
		type: "button",
		class: "status",
		title: error,
		onClick: retryNow,
		children: [
			a("span", {
				class: "dot",
				"data-state": "lost"
			}),
			" ",
			wait > 0 ? `not connected, next attempt in ${wait} s` : "connecting"
		]
	});
}
// src/main.tsx
listen();
followLinks();
var root = document.getElementById("app");
if (root) J(a(Page, {}), root);
export { Ago as $, TEXTS as A, plainError as At, Mark as B, s as Bt, withLabel as C, kindOf$1 as Ct, List as D, wanted as Dt, nodeWord as E, trouble as Et, docker as F, setParams as Ft, useStore as G, onlyNode as H, $ as Ht, quote as I, useKeys as It, confirmAction as J, useThrottled as K, skep as L, A as Lt, removeNode as M, go as Mt, setAvailability as N, href as Nt, useNarrow as O, now as Ot, Preview as P, param as Pt, copyText as Q, UPDATES as R, _ as Rt, text as S, isOfEarlierRun as St, nodeKind as T, taskName as Tt, serviceProblem as U, __vitePreload as V, y as Vt, nextFrame as W, toast as X, openDialog as Y, Copy as Z, facts as _, store as _t, Replicas as a, moment as at, restarted as b, bad as bt, canScale as c, short as ct, rollBack as d, get as dt, useNow as et, scaleService as f, lineSocket as ft, changes as g, pageKey as gt, inspect as h, mayChange as ht, News as i, duration as it, applyAvailability as j, shortError as jt, Meter as k, again as kt, removeService as l, ApiError as lt, change as m, isAdmin as mt, Title as n, bytes as nt, Services as o, percent as ot, updateImage as p, stream as pt, Confirm as q, Tabs as r, count as rt, openTerminal as s, seconds as st, Facts as t, a as tt, restartService as u, call as ut, at as v, SEVERITY as vt, Changes as w, slotOf as wt, shortImage as x, ended as xt, image as y, WORDS as yt, compare as z, d as zt };
