signer-locked:
  title: the signer of {component} is locked
  signatures:
    - program: signer
      error: key slot \d+ is locked
      matches: [key slot 3 is locked]
  advice:
    do: unlock the key slot
