name: Result from a real board
description: Report whether an image works on your Raspberry Pi or PC.
title: "Board: "
body:
  - type: markdown
    attributes:
      value: >-
        Follow "Checking a real board" in the manual, at `garage_lite/web/manual/flash.md` in this
        repository or `http://garage.local/manual/flash` on your box. Passes and failures both help.
        **This report is public.** Remove any passwords, keys, setup codes and private names from
        what you paste, and don't attach the card's settings or a support report.
  - type: input
    id: image
    attributes:
      label: File name of the image
      placeholder: garage-lite-VERSION-arm64.img.xz
    validations:
      required: true
  - type: textarea
    id: hardware
    attributes:
      label: Hardware
      description: Name the board and its memory, the power supply, the card, the disk and its adapter.
    validations:
      required: true
  - type: dropdown
    id: result
    attributes:
      label: Result
      description: If several steps failed, choose the first.
      options:
        - All steps passed
        - The box did not start, or could not be set up
        - The self-test failed
        - The upload failed
        - The box did not come back after the power cut
        - Files were missing or damaged after the power cut
        - I skipped a step, and the others passed
    validations:
      required: true
  - type: textarea
    id: selftest
    attributes:
      label: Self-test
      description: Paste its last line, or the last 20 lines if it failed.
      render: text
  - type: input
    id: upload
    attributes:
      label: Timed upload
      description: Give the megabytes, the number of files and the seconds. Say whether the box or your computer used Wi-Fi.
  - type: textarea
    id: remarks
    attributes:
      label: Problems and warnings
      description: Say what went wrong or was skipped, and copy any warning from Overview or Settings > Disks.
