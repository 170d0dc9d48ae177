version: "3.13"
services:
  web:
    environment:
      '? x': d
      "~": e
      "1": z
      A: |
        a
      AA: a,b
      AB: a]b
      AC: 'x #'
      AD: x#
      AE: a:b
      AF: a\b
      AG: \
      AH: x­z
      AK: "\x7F"
      AL: "a\nb "
      AM: "x:\ty"
      AN: "a \tb"
      AO: '-'
      AP: '- '
      AQ: '  '
      AR: <<
      AS: "2024-01-01 10:00:00"
      AT: "2024-01-01T10:00:00Z"
      AU: 2024-1-1 x
      AV: ".inf"
      AW: 0b2
      AX: "True"
      AY: tRue
      AZ: "1e3"
      B: |-
        a
        b
      BA: 0.1.2
      BB: 1.2.3.4
      BC: 10.0.0.0/24
      BD: "1:2"
      BE: 1:60
      BF: 80:80
      BG: "12:5:59.3"
      BH: "+12"
      BI: _1
      BJ: "1_"
      BK: "0x_1"
      BL: "0_7"
      BM: '-'
      BN: --x
      BO: '%x'
      BP: x%
      BQ: =
      C: |+
        a

      D: |2-
         a
        b
      F: "a \nb"
      G: |-
        a
         b

        c
      H: |-
        a	b
        c
      K:  x
      L: "\N"
      M: "\U0001F41D"
      "N": "\x01"
      O: "a\rb"
      P: 'a''b: c'
      Q: it's
      R: ''''
      S: 'a: ''b'''
      T: '?'
      U: ?x
      V: :x
      W: -x
      X: '- x'
      "Y": '--- x'
      Z: '...x'
      a b: c
    image: i
