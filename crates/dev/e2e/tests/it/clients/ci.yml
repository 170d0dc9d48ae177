on: push
jobs:
  test:
    runs-on: ubuntu-latest
    defaults:
      run:
        shell: sh
    steps:
      # Copies the directory into the container.
      - uses: actions/checkout@v4
      - run: echo "ran in $(cat /etc/hostname | wc -c) characters"
      - run: test -f workflow.yml
