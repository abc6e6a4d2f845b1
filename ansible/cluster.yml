# Installs pgcm, creates a cluster, adds each host of the inventory that is not yet in it, and applies the databases,
# settings and rules. See docs/ansible.md.
- name: Install pgcm
  hosts: pgcm_database:pgcm_witness:pgcm_app
  become: true
  gather_facts: false
  vars:
    answers: "{{ groups.pgcm_database | map('extract', hostvars) | selectattr('pgcm_joined.stat', 'defined') | list }}"
    members: "{{ answers | selectattr('pgcm_joined.stat.exists') | map(attribute='inventory_hostname') | list }}"
    # A new host of an existing cluster needs the cluster's version, which an upgrade may have changed.
    majors: "{{ members | map('extract', hostvars, ['pgcm_major', 'stdout']) | select | list }}"
    major: "{{ majors | max if majors else pgcm_postgres_version | default('') }}"
    # The PgBouncer of this release is known to be bad, and apt would prefer it to the one in main.
    components: "main{{ ' pgbouncer-newest' if ansible_facts.distribution_version == '26.04' else '' }}"
  tasks:
    - name: Find the hosts that are in the cluster
      ansible.builtin.stat:
        # The last step of pgcm init and pgcm join enables this timer.
        path: /etc/systemd/system/timers.target.wants/pgcm-renew.timer
      register: pgcm_joined

    - name: Find the cluster's version of PostgreSQL
      ansible.builtin.shell:
        cmd: |
          data=$(grep -oP '"dataDirectory": "\K.*(?=")' /etc/pgcm/join/secrets.json)
          grep -xE '[0-9]+' "$data/PG_VERSION"
      # A member that is being rebuilt has no such file.
      failed_when: false
      when: inventory_hostname in members
      register: pgcm_major
      changed_when: false
      check_mode: false

    - name: Find the release of the operating system
      ansible.builtin.setup:
        gather_subset: ['!all', '!min', distribution]

    - name: Copy the key of the repository
      ansible.builtin.copy:
        src: '{{ pgcm_key }}'
        dest: /etc/apt/keyrings/pgcm.asc
        mode: '0644'

    - name: Add the repository
      ansible.builtin.copy:
        content: "deb [signed-by=/etc/apt/keyrings/pgcm.asc] {{ pgcm_repository }} stable {{ components }}\n"
        dest: /etc/apt/sources.list.d/pgcm.list
        mode: '0644'

    - name: Install the package
      ansible.builtin.apt:
        name: [pgcm, postgresql-client]
        update_cache: true
        # pgcm recommends the newest server, which may be the wrong one.
        install_recommends: false
      when: not pgcm_joined.stat.exists

    - name: Install the binaries of a database host
      ansible.builtin.apt:
        name: ["postgresql{{ '-' ~ major if major else '' }}", etcd-client, pgbackrest, bubblewrap]
        install_recommends: true
      when: not pgcm_joined.stat.exists and 'pgcm_database' in group_names

    - name: Install the binaries of a witness
      ansible.builtin.apt:
        name: [etcd-client]
      when: not pgcm_joined.stat.exists and 'pgcm_witness' in group_names

    - name: Let apt update the key of the repository
      ansible.builtin.apt:
        name: pgcm-archive-keyring
      register: pgcm_keyring
      # A repository that an earlier release has built lacks this package.
      failed_when: pgcm_keyring is failed and 'No package matching' not in pgcm_keyring.msg

    - name: Never create a second cluster
      ansible.builtin.fail:
        msg: >-
          No cluster was created, because there may be one already: a database host has not answered, or an
          application host or a witness belongs to a cluster. Include all database hosts in the run. If they are lost,
          see "If all hosts are lost" in docs/backups.md.
      when:
        - members | length == 0
        - answers | length < groups.pgcm_database | length or pgcm_joined.stat.exists
      any_errors_fatal: true

    - name: Choose the host that admits the others
      ansible.builtin.set_fact:
        pgcm_via: '{{ (members + groups.pgcm_database) | first }}'

    - name: Create the cluster
      # Its standard output has tokens. no_log would hide its errors too.
      ansible.builtin.command:
        cmd: >-
          sh -c 'exec pgcm init "$@" </dev/null >/dev/null' sh
          {{ '--postgres-version ' ~ major if major else '' }}
          {{ '--postgres-data-dir ' ~ (pgcm_postgres_data_dir | quote) if pgcm_postgres_data_dir | default('') else '' }}
          {{ '--postgres-port ' ~ pgcm_postgres_port if pgcm_postgres_port | default('') else '' }}
          {{ pgcm_flags | default('') }}
      when: inventory_hostname == pgcm_via and not pgcm_joined.stat.exists
      any_errors_fatal: true

- name: Add the other hosts
  hosts: pgcm_database:pgcm_witness:pgcm_app
  become: true
  gather_facts: false
  # Each host gets its token when its turn comes, because a copy of the data can outlast a token.
  serial: 1
  vars:
    kind: "{{ '' if 'pgcm_database' in group_names else '--witness' if 'pgcm_witness' in group_names else '--app' }}"
  tasks:
    - name: Add this host
      when: inventory_hostname != pgcm_via and not pgcm_joined.stat.exists
      block:
        - name: Create a token
          ansible.builtin.command: pgcm token --json --hosts 1 {{ kind if kind == '--app' else '' }}
          delegate_to: '{{ pgcm_via }}'
          register: pgcm_token
          failed_when: false
          no_log: true

        - name: Say why there is no token
          ansible.builtin.fail:
            msg: 'pgcm token failed on {{ pgcm_via }}: {{ pgcm_token.stderr or pgcm_token.msg }}'
          when: pgcm_token.rc != 0

        - name: Put the token into a file, since every user can read a command line
          ansible.builtin.copy:
            content: '{{ (pgcm_token.stdout | from_json).token }}'
            dest: /run/pgcm-token
            mode: '0600'
          no_log: true

        - name: Join the cluster
          ansible.builtin.command:
            cmd: >-
              pgcm join {{ (pgcm_token.stdout | from_json).via }} --token-file /run/pgcm-token
              {{ kind }} {{ pgcm_flags | default('') }}
      always:
        - name: Delete the token
          ansible.builtin.file:
            path: /run/pgcm-token
            state: absent

- name: Add the databases
  hosts: pgcm_database
  become: true
  gather_facts: false
  run_once: true
  vars:
    wish: '{{ item.value | default({}, true) }}'
  tasks:
    - name: Refuse a key that would be ignored
      ansible.builtin.fail:
        msg: 'The database {{ item.key }} can have only the keys network, pool_mode and pool_size.'
      loop: '{{ pgcm_databases | default({}, true) | dict2items }}'
      when: wish.keys() | difference(['network', 'pool_mode', 'pool_size']) | length > 0

    - name: Apply pgcm_databases
      # The passwords go only into the file, so the output has none.
      ansible.builtin.command:
        cmd: >-
          pgcm database add {{ item.key | quote }} --json
          --passwords-file {{ pgcm_passwords_file | default('/root/pgcm-passwords') | quote }}
          {{ '--network ' ~ ([wish.network] | flatten | join(',') | quote) if 'network' in wish else '' }}
          {{ '--pool-mode ' ~ (wish.pool_mode | quote) if 'pool_mode' in wish else '' }}
          {{ '--pool-size ' ~ (wish.pool_size | string | quote) if 'pool_size' in wish else '' }}
          {{ '--dry-run' if ansible_check_mode else '' }}
      loop: '{{ pgcm_databases | default({}, true) | dict2items }}'
      # In check mode, there may be no cluster yet.
      when: pgcm_joined.stat.exists or not ansible_check_mode
      register: pgcm_added
      changed_when: pgcm_added.rc == 0 and (pgcm_added.stdout | from_json).changes | length > 0
      check_mode: false

- name: Apply the settings and rules
  hosts: pgcm_database
  become: true
  gather_facts: false
  run_once: true
  vars:
    present: '{{ pgcm_spec.stdout | from_json }}'
    second_logins: '{{ (pgcm_listed.stdout | default("{}", true) | from_json).second_logins | default([]) }}'
    # The rules of pgcm database stay, and come first. A rule that names a rotated role also covers its second login.
    service_rule: '\s([\w-]+)_owner,\1_app,\1_reader[,\s]'
    # pgcm config edit removes what its file lacks, such as the sizes that pgcm init has chosen. So the file begins as
    # the present state, and names its revision: pgcm refuses it if somebody else changes anything in between.
    # Only pgcm's own names have a dash. A string, a number or a boolean in JSON is also valid TOML.
    manifest: |
      {% set values = dict(present.settings, **present.get('pools', {})) %}
      {% set _ = values.update({
           'sync-mode': present.get('sync_mode'),
           'sync-standbys': present.get('sync_standbys'),
           'silence-timeout': present.silence_timeout_ms ~ 'ms' if 'silence_timeout_ms' in present else none}) %}
      {% for name, value in (pgcm_settings | default({}, true)).items() %}
      {% set _ = values.update({name if '.pool-' in name else name | lower: value}) %}
      {% endfor %}
      {% set rules = present.hba | select('search', service_rule) | list if pgcm_hba is defined else present.hba %}
      {% for rule in pgcm_hba | default([]) if rule not in rules %}
      {% set fields = (rule | regex_replace(', +', ',')).split() + ['', '', ''] %}
      {% set named = fields[2].replace('"', '').split(',') if fields[0].startswith('host') else [] %}
      {% set more = second_logins | selectattr('role', 'in', named) | map(attribute='second') | reject('in', named) | list %}
      {% set extended = (fields[:2] + [([fields[2]] + more) | join(',')] + fields[3:]) | join(' ') | trim %}
      {% set _ = rules.append(extended if more else rule) %}
      {% endfor %}
      hba = {{ rules | to_json(ensure_ascii=false) }}
      {% for name, value in values.items() if value is not none %}
      {{ '' if '-' in name else 'settings.' }}{{ name | to_json }} = {{ value | to_json(ensure_ascii=false) }}
      {% endfor %}
      {% for member in present.members %}
      [members.{{ member.name | to_json }}]
      {% for name in ['priority', 'zone', 'readers'] %}
      {{ name }} = {{ member[name] | to_json(ensure_ascii=false) }}
      {% endfor %}
      {% for name, value in member.settings.items() %}
      settings.{{ name | to_json }} = {{ value | to_json(ensure_ascii=false) }}
      {% endfor %}
      {% endfor %}
      [made-from]
      revision = {{ present.revision }}
      {{ 'knows-pools = true' if 'pools' in present else '' }}
  tasks:
    - name: Apply pgcm_settings and pgcm_hba
      # In check mode, there may be no cluster yet.
      when: (pgcm_settings is defined or pgcm_hba is defined) and (pgcm_joined.stat.exists or not ansible_check_mode)
      block:
        - name: Read the present settings and rules
          ansible.builtin.command: pgcm config list --json
          register: pgcm_spec
          changed_when: false
          check_mode: false

        - name: Find the roles that have a second login
          ansible.builtin.command: pgcm database list --json
          when: pgcm_hba is defined
          register: pgcm_listed
          # An earlier release does not know this command.
          failed_when: pgcm_listed.rc not in [0, 2]
          changed_when: false
          check_mode: false

        - name: Let every member validate the new ones
          ansible.builtin.command:
            cmd: pgcm config edit /dev/stdin --dry-run
            stdin: '{{ manifest }}'
          register: pgcm_plan
          changed_when: "'This changes nothing.' not in pgcm_plan.stdout_lines"
          check_mode: false

        - name: Show the difference
          ansible.builtin.debug:
            msg: '{{ pgcm_plan.stdout_lines + pgcm_plan.stderr_lines }}'
          when: pgcm_plan is changed

        - name: Store them
          ansible.builtin.command:
            cmd: pgcm config edit /dev/stdin
            stdin: '{{ manifest }}'
          when: pgcm_plan is changed

- name: Check the cluster
  hosts: pgcm_database
  become: true
  gather_facts: false
  run_once: true
  tasks:
    - name: Wait until all is well
      ansible.builtin.command: pgcm status
      register: pgcm_status
      until: pgcm_status.rc == 0
      retries: 20
      delay: 3
      changed_when: false
      check_mode: false

    - name: Show the status
      ansible.builtin.debug:
        var: pgcm_status.stdout_lines
