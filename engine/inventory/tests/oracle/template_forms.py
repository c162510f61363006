"""What templates.py builds its templates from.

`@K` stands for an expression of a kind: Text, Number, List, Mapping, Boolean, list of Records, Undefined, Separator,
small Integer, Pattern, Key, or Any. `@=` is the kind that was asked for.
"""


def each(text: str) -> list[str]:
    return [form.strip() for line in text.strip().splitlines() for form in line.split(" ; ")]


INVENTORY = r"""
etcd:
  hosts:
    e2.example: {ip: 10.0.0.2}
    e1.example: {ip: 10.0.0.1, zone: a}
  vars:
    default_user: ops
    words: " It's a  Mixed-case_text, ünï "
    path: /var/lib//etcd/member.db
    line: "v3.5.16\n"
    block: "a: 1\n\nb: \"2\""
    port: 2379
    ratio: 2.5
    enabled: true
    nothing: null
    names: [b, A, a, b, "10", "9"]
    ports: [2380, 1, 2379, 1]
    nested: [[1, [2]], null, [], "null", {a: 1}]
    login: {user: ops, port: 22, items: 3, tags: [x], more: {b: 1}}
    other: {tags: [y], more: {a: 2}, User: "{{ default_user }}"}
    numbered: {2: two, 1: one}
    users: [{user: bob, port: 2, zone: a}, {user: Al, port: 1}, {user: al, port: 2, zone: null}]
    url: "https://{{ ip }}:{{ port }}"
    next_port: "{{ port + 1 }}"
    raw: !unsafe "{{ raw }}"
    broken: "{{ typo }}"
    failing: "{{ 1 / 0 }}"
    partly: {user: ann, port: "{{ typo }}"}
    passed_on: "{{ partly }}"
    gappy: [1, "{{ typo }}"]
"""

LEAVES = {
    "T": each(r"""default_user ; words ; path ; line ; block ; url ; raw ; ip ; inventory_hostname ; inventory_hostname_short
        '' ; 'a,b,,c' ; '12' ; ' -1_0 ' ; '2.50' ; '0x1f' ; 'Yes' ; 'y' ; 'false' ; 'a\b' ; 'default' ; '~/x' ; login.user ; passed_on.user"""),
    "N": each("port ; next_port ; ratio ; 0 ; 1 ; 2 ; 7 ; (-7) ; 0.5 ; 3.0 ; (-1.25) ; 0.00001 ; login.port"),
    "I": each("0 ; 1 ; 2 ; 3 ; 9 ; (-1) ; (-2)"),
    "L": each("names ; names ; ports ; ports ; nested ; [] ; groups.etcd ; groups['all'] ; group_names ; (1, 2) ; ['x'] ; gappy ; range(3)"),
    "M": each("login ; login ; other ; numbered ; {} ; {'z': 1, 'a': none} ; partly"),
    "B": each("true ; False ; enabled ; nothing"),
    "R": each("users ; users ; [login, other] ; (login | dict2items)"),
    "U": each("typo ; typo.a.b ; login.typo ; names[9] ; broken ; partly.port ; hostvars.typo ; failing ; none ; omit ; ('a' if false)"),
    "S": each("',' ; '.' ; ' ' ; '/' ; 'a' ; '' ; 'ops' ; '1'"),
    "K": each("'user' ; 'user' ; 'port' ; 'zone' ; 'more.b' ; 'key' ; 1 ; '1'"),
    "P": each(r"""'^(.*)$' ; '(.*)' ; '\d+' ; '(\w)(\d)?' ; '^' ; '$' ; '[a-z]*' ; '\.' ; '(?i)^(O|v)' ; '\s+$' ; '[^/]+$' ; '(' ; '(.*?)' ; '\b'"""),
}

FORMS = {
    "A": each("""@U | default(@=) ; @= | default(@=) ; @= | d(@=, true) ; @= if @B else @= ; @= if @A else @U ; @= or @= ; @A and @=
        @B | ternary(@=, @=) ; @A | ternary(@=, @=, @=) ; @= | mandatory ; [@=, @A] | first ; {'k': @=}.k ; @M.get(@K, @=) ; @= if @B
        @= | to_json | from_json ; lookup('env', 'UNSET', default=@=) ; lookup('vars', 'typo', default=@=)"""),
    "T": each(r"""@T ~ @A ; @T + @T ; @T * @I ; @T[@I] ; @T[@I:] ; @T[:@I] ; @T[@I:@I:@I] ; @A | string ; @T | lower ; @T | upper ; @T | title
        @T | capitalize ; @T | trim ; @T | trim(@S) ; @T | replace(@S, @T) ; @T | replace(@S, @S, @I) ; @L | join(@S) ; @L | join ; @T | reverse
        @R | join(@S, attribute=@K) ; @T | basename ; @T | dirname ; [@T, @T] | path_join ; @T | expanduser ; @A | quote ; @T | b64encode
        @T | b64encode | b64decode ; @A | to_json ; @M | to_json(sort_keys=true) ; @T | regex_replace(@P, @S) ; @T | regex_replace(@P, '<\1>')
        @T | regex_replace(@P, '\g<0>$\n', multiline=true, count=@I) ; @T | regex_search(@P) ; @T | regex_escape ; @T | indent(@I, @B)
        '%s:%d' % (@A, @N) ; '%s' % @A ; '%03d %-5s|%.2f%%' | format(@N, @T, @N) ; '%(user)s' % @M ; '%x %+d %g' % (@I, @N, @N)
        '{}-{}'.format(@A, @A) ; '{0:>6}{a:03d}'.format(@T, a=@N) ; '{:.1f} {:,}'.format(@N, @N) ; @T.lower() ; @T.upper() ; @T.title()
        @T.capitalize() ; @T.strip() ; @T.lstrip(@S) ; @T.rstrip(@S) ; @T.replace(@S, @S) ; @S.join(@L) ; @T.zfill(@I) ; @T.ljust(@I, @S)
        @T.rjust(@I) ; @T.center(@I) ; @T.removeprefix(@S) ; @T.removesuffix(@S) ; @L | first ; @L | last ; @L[@I] ; @M[@K] ; @M.user ; @M.get(@K)
        lookup('env', 'STAGE') ; lookup('env', 'EMPTY', 'UNSET', default=@A) ; lookup('vars', 'url') ; @K | extract(@M) ; @A | pprint
        lookup('file', 'absent', errors='ignore') ; hostvars[groups.etcd[@I]].ip ; @L | min ; @L | max ; @R | max(attribute=@K)"""),
    "N": each("""@N + @N ; @N - @N ; @N * @N ; @N / @N ; @N // @N ; @N % @N ; (@N | abs) ** @I ; -@N ; @A | int ; @T | int(@I) ; @T | int(base=16)
        @A | float ; @T | float(@N) ; @N | abs ; @N | round ; @N | round(@I) ; @N | round(@I, 'ceil') ; @N | round(method='floor') ; @A | length
        @L | sum ; @R | sum(attribute=@K) ; @L.index(@S) ; @L.index(@I) ; @T.count(@S) ; @T.find(@S) ; @T.rfind(@S) ; @T.index(@S)
        @L.count(@S) ; @L.count(@I) ; [@A, @I].count(@I) ; @T.split('.').count(@S)"""),
    "B": each("""@A == @A ; @A != @A ; @N < @N ; @T >= @T ; @L <= @L ; @A > @A ; @N < @N <= @N ; @A in @L ; @S in @T ; @K not in @M ; not @A
        @A | bool ; @T | bool ; @A is defined ; @U is not defined ; @U is defined and @A ; @A is none ; @A is string ; @A is number ; @A is mapping
        @A is sequence ; @A is iterable ; @A is boolean ; @A is integer ; @A is float ; @A is true ; @A is truthy ; @N is odd ; @N is divisibleby(@I)
        @T is lower ; @T is match(@P) ; @T is search(@P, ignorecase=true) ; @L is contains(@A) ; @A is in(@L) ; @A is sameas(false)
        @T is version('10.0', '>=') ; @T is version(@T, 'ne') ; @T.startswith(@S) ; @T.endswith((@S, @S)) ; @T.isdigit() ; @T.isalpha() ; @T.islower()"""),
    "L": each(r"""[@A, @A] ; (@A, @A) ; @L + @L ; @L * @I ; @L[@I:] ; @L[::@I] ; @A | list ; @L | sort ; @L | sort(reverse=@B, case_sensitive=@B)
        @L | reverse ; @L | unique ; @L | flatten ; @L | flatten(@I) ; @L | map('string') ; @L | map('int') ; @L | map('default', @A)
        @L | map('regex_replace', @P, @S) ; @R | map(attribute=@K) ; @R | map(attribute=@K, default=@A) ; @L | select ; @L | select('defined')
        @L | reject('eq', @A) ; @L | select('>', @I) ; @L | select('match', @P) ; @L | zip(@L) ; @L | product(@L) ; @L | batch(@I) ; @L | slice(@I, @A)
        @L | union(@L) | sort(case_sensitive=true) ; @L | difference(@L) | sort(case_sensitive=true) ; @L | intersect(@L) | sort(case_sensitive=true)
        @T.split(@S) ; @T.split() ; @T.split(none, @I) ; @T.rsplit(@S, @I) ; @T.rsplit(maxsplit=@I) ; @T | split(@S) ; @T.splitlines()
        @T.partition(@S) ; @T.rpartition(@S) ; @T | regex_findall(@P) ; @T | regex_search(@P, '\1') ; @M.keys() ; @M.values() ; @M.items()
        @M | items ; @M | dictsort ; @M | dict2items ; range(@I, @I, @I) | list ; groups.etcd | map('extract', hostvars, @K) ; @R | list
        query('env', 'STAGE') ; lookup('vars', 'port', wantlist=@B) ; @R | groupby(@K) ; @L.copy() ; hostvars | list ; groups | list"""),
    "R": each("""@R | selectattr(@K) ; @R | selectattr(@K, 'defined') ; @R | rejectattr(@K, 'eq', @A) ; @R | sort(attribute=@K)
        @R | unique(attribute=@K) ; @R | sort(attribute='port,user') ; [@M, @M]"""),
    "M": each("""{@K: @A, 'b': @A} ; @M | combine(@M) ; @M | combine(@M, recursive=@B, list_merge='append') ; @R | combine ; dict(z=@A, a=@A)
        dict(@L | zip(@L)) ; @M | dict2items | items2dict ; @R | items2dict(key_name=@K, value_name=@K) ; @M.copy() ; @R | first"""),
}

WHOLE = ["{{ @A }}\n", " {{ @A }}", "{% if @B %}\n  {{ @A }}\n{% endif %}\n", "{{ @T }}\n\n", *each(r"""
    {{ @A }}{{ @A }} ; default-{{ @A }} ; {{- @A -}} ; {# it's #}{{ @A }} ; {% if @A %}{{ @A }}{% elif @B %}b{% else %}c{% endif %}
    {% for x in @L %}{{ x }}{% if not loop.last %},{% endif %}{% endfor %} ; {% for k, v in @M.items() %}{{ k }}={{ v }} {% endfor %}
    {% for x in @A if x %}{{ loop.index }}{{ ',' if not loop.last }}{% else %}none{% endfor %} ; {% set x = @A %}{{ x | default(1) }}
    {% set x = 1 %}{% for y in @L %}{% set x = y %}{% endfor %}{{ x }} ; {% set x %}{{ @A }}{% endset %}{{ [x] }}
    {% set n = namespace(a=0) %}{% for x in @L %}{% set n.a = n.a + x %}{% endfor %}{{ n.a }} ; {% filter upper %}a{{ @A }}{% endfilter %}
    {% set a = [] %}{% for x in @L %}{{ a.append(x) }}{% endfor %}{{ a }} ; {% set a = @M %}{% set _ = a.update(@M) %}{{ a }}
    {% set a = @L %}{{ a.pop() }}{{ a.insert(@I, @A) }}{{ a.extend(@L) }}{{ a }} ; {% set a = @L %}{{ a.sort() }}{{ a.reverse() }}{{ a }}
    {% macro f(a, b=@A) %}{{ a }}:{{ b }}{% endmacro %}{{ f(@A) }} ; {% with a = @A %}{{ a }}{% endwith %} ; {% raw %}{{ '\a' }}{% endraw %}{{ @T }}
    {% set a, b = @L %}{{ b }} ; {% set a = @M %}{{ a.setdefault(@K, []) }}{{ a.pop(@K, 0) }}{{ a }}
    {% for x in [1] recursive %}{{ loop([0]) if x else login[@K] | default(1) }}{% endfor %}""")]

# For these, an error isn't enough.
EVERYDAY = [f"{{{{ {form} }}}}" for form in each(r"""
    lookup('env', 'UNSET', default='ops') ; lookup('ansible.builtin.env', 'STAGE', default=undef()) ; typo.a['b'] | default(omit)
    groups.etcd.index(inventory_hostname) + 1 ; path.rsplit('/', 1)[0] ; (port | string).zfill(6) ; url.partition('://')[2] ; 'etcd%02d' % 3
    typo | lower | default('x') ; typo is defined and typo.a ; line | regex_replace('^v(.*)$', '\1') ; numbered[1] ; names.0
    groups.etcd | map('extract', hostvars, ['ip']) | product([':2379']) | map('join') | join(',') ; {'a': {'b': '\'}}'}} ; login['items']
    groups.etcd | map('extract', hostvars) | selectattr('zone', 'defined') | map(attribute='inventory_hostname') | list ; words | e
    hostvars.values() | map(attribute='ip') | list ; users | groupby('port') | map(attribute='grouper') ; 8 * 1024 ** 3 ; 1e16 ~ ''""")]

# Rarer forms that inventories written for earlier releases may use.
EVERYDAY += [f"{{{{ {form} }}}}" for form in each(r"""
    ('a' if false) | d('b', true) ; ('a' if false) is defined ; ('a' if false) is undefined ; ('a' if false) | string ; ('a' if false) | trim
    ('a' if false) | upper ; ('a' if false) | length ; ('a' if false) | list ; ['a' if false, 'b'] | select | list
    ['a' if false, 'b'] | select('defined') | join(',') ; ['a' if false, 'b'] | reject('undefined') | list ; ('a' if false) | bool
    ('a' if false) is none ; ('a' if false) is string ; ('a' if false) | join ; ('a' if false) | replace('a', 'b') ; 'a' in (names if false)
    ('a' if false) is iterable ; '<' | e | e ; '<' | safe | e ; 1 is sameas(2) ; names is sameas(ports) ; none is sameas(1)
    1234 | round(-2) ; 1234.5 | round(-2) ; 1250 | round(-2) ; 2.5 | round(16) ; 'z' | int(base=36) ; '12' | int(0, 3)
    login | attr('typo') | default(1) ; users | groupby('port') | map('attr', 'grouper') | list ; 1 in gappy ; gappy == [] ; gappy != none
    partly == {} ; partly != '' ; 'a' in users | map(attribute='zone') ; hostvars['e1.example'] == hostvars['e2.example']
    hostvars['e1.example'] != none ; hostvars['e1.example'] != {} ; '%c' | format(65) ; '%c' | format('a') ; '%F' | format(1.5)
    '%G' | format(1.5) ; '{:5}'.format(2.5) ; '{:>8}'.format(3.0) ; '{:,}'.format(1234.5) ; '{:E}'.format(2.5) ; '{:F}'.format(2.5)
    '{:G}'.format(2.5) ; '{:08}'.format(-2.5) ; '{:5}'.format(1234567.125) ; path | regex_replace('(a|b)*', '')
    path | regex_replace('^(http://|https://)?', 'x') ; (block ~ line) | regex_replace('\s+$', '') ; (block ~ line) | regex_search('^a.*$')
    (block ~ line) is search('x$') ; (block ~ line) | regex_search('(?im)^A.*$') ; (block ~ line) | regex_replace('\n$', '')
    path is regex('v', match_type='search') ; path is regex('/', match_type='match') ; path is regex('.*', match_type='fullmatch')
    path | regex_replace('v', 'w', mandatory_count=1) ; users | unique(case_sensitive=true) | length ; range(3) | to_json ; ports.count(7)
    [1, 1].count(1) ; ports | select('eq', 1) | list | length
""")]
EVERYDAY += each(r"""
    {% macro f() %}<{{ caller() }}>{% endmacro %}{% call f() %}a{{ port }}{% endcall %}
    {% macro f(l) %}{% for x in l %}{{ caller(x) }},{% endfor %}{% endmacro %}{% for y in [1, 2] %}{% call(a, b=3) f(names) %}{{ a }}{{ b }}{{ y }}{{ x | d }}{% endcall %}{% endfor %}
    {% for x in [1, 1, 2] %}{{ loop.changed(x) }}{{ loop.cycle('a', 'b') }}{{ loop.previtem | d('') }}{% endfor %}
    {% for x in ports %}{% macro f() %}{{ x }},{% endmacro %}{{ f() }}{% endfor %}
    {% macro f(a) %}{% macro g() %}{{ a }}!{% endmacro %}{{ g() }}{% endmacro %}{{ f(1) }}
    {% macro f() %}a{% endmacro %}{% set g = f %}{{ g() }}{{ f is defined }}{{ [f][0]() }}
    {% macro q(a) %}"{{ a }}"{% endmacro %}{{ q(1) }} ; {% block a %}x{{ port }}{% endblock %}
    {% autoescape false %}a{{ '<' }}{% endautoescape %} ; {% for x in (names if false) %}a{% endfor %}b
    {% for x in [1, [2, [3]], []] recursive %}{% if x is sequence %}({{ loop(x) }}){% else %}{{ x }}@{{ loop.depth }}{{ loop.depth0 }}{% endif %}{% else %}-{% endfor %}
    {% for x in [{'c': [{}]}] recursive %}-{{ loop.depth }}{{ loop(x.get('c', [])) }}{% endfor %}
""")
EVERYDAY += [f"{{{{ {form} }}}}" for form in each(r"""
    {} | pprint ; login | pprint ; path is escaped ; path | e is escaped ; 'upper' is filter ; 'odd' is test ; 'typo' is test
    'ansible.utils.ipaddr' is filter ; port is sameas port ; path is sameas path ; names is sameas names ; range is defined ; lookup is defined
    '{:.2} {:.2} {:.2} {:.3} {:.1} {:9.3} {:8}'.format(2.56, 2.0, 25.6, 25.0, 2.5, 0.00001234, 1e16) ; ansible_forks | default(5)
    ansible_playbook_python | default('x') is string ; '~nosuchuser/x' | expanduser ; 'ß' | capitalize ; 'ßa' | title ; 'ßa'.title()
    typo[other_typo].port | default(2379) ; port | hash ; words | hash('md5') ; names | hash('sha256') ; path | hash(hashtype='sha512')
    path | hash('sha224') ; path | hash('sha384') ; path | md5 ; path | checksum ; block | from_yaml ; port | from_yaml ; '' | from_yaml
    ('{1: yes, c: [010, ~, 1.5]}' | from_yaml)[1] ; ('a: "' ~ raw ~ '"') | from_yaml ; '[&a {b: 010}, {<<: *a}]' | from_yaml
""")]
EVERYDAY += [f"{{{{ [path, words, url, line, block ~ line, '', 'a-b+[c]&&~}}'] | map('regex_replace', '{pattern}', '<\\g<0>>') }}}}" for pattern in each(r"""
    ^\s*|\s*$ ; ^/*|/*$ ; ^"?|"?$ ; ^(http:|https:)? ; ^(.*?@)? ; ^(?:.*?://)? ; (^|$) ; [^a-z0-9--] ; [+--] ; \d++ ; }+ ; \s+$|^\s+ ; (\n$)
    (1$|b) ; .*? ; |a ; \w?? ; (?<=/)\w+ ; (?<!\d)\d(?!\d) ; (.)\1 ; (?P<x>t)(?P=x) ; []a] ; [^]a] ; [[&&~] ; [\w.-]+ ; [a\-c] ; [ -/] ; (?m)$
    (?i)[A-C]\b ; \-\w ; \d{,2} ; [\x41-\x5a] ; (?s).\Z ; (?x) a \  | b ; a{ ; \/\/ ; \<|\:
""")]
EVERYDAY += each(r"""
    {% macro u(a) %}x{% endmacro %}{{ u.name }}{{ u.arguments | join }} ; {% set r = range %}{{ r(2) | join }}x ; {% include 'x' ignore missing %}x
    {% set read = lookup %}{{ read('env', 'STAGE') }} ; {% autoescape true %}{{ words }}{% endautoescape %}
""")
